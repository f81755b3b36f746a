import { describe, expect, test } from "bun:test";
import { LameDuck } from "../../../../src/broker/lame-duck.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import { closedReason } from "../../../../src/protocol/closed-reason.ts";
import { lineSessions } from "../../../support/line-protocol.ts";
import { account } from "../../accounts/account-options.ts";
import { bytesOf, FakeSocket, fabrics, openRig, type Rig } from "../broker-rig.ts";

/** The peer of a session that uses the test line protocol. */
class LinePeer {
  readonly socket: FakeSocket = new FakeSocket();
  readonly #rig: Rig;

  constructor(rig: Rig, of = rig.accounts.global) {
    this.#rig = rig;
    this.socket.handlers = rig.broker.open(this.socket, lineSessions(rig.broker, of));
  }

  say(text: string): string {
    this.socket.handlers?.data(bytesOf(text));
    return this.hear();
  }

  hear(): string {
    this.#rig.time.turn();
    return this.socket.take();
  }
}

describe.each(fabrics)("a non-client session over %s", (_name, makeFabric) => {
  const open = (changes: Partial<Options> = {}): Rig => openRig(makeFabric, changes);

  test("is greeted, publishes and subscribes with its own grammar", () => {
    const rig = open();
    const client = rig.client();
    client.say("SUB from.lines 1\r\n");
    const peer = new LinePeer(rig);
    expect(peer.hear()).toBe("hello\n");
    expect(peer.say("sub to.*\npub from.lines one\npub from.li")).toBe("");
    expect(client.hear()).toBe("MSG from.lines 1 3\r\none\r\n");
    expect(peer.say("nes two\nPING\r\n")).toBe("");
    expect(client.hear()).toBe("MSG from.lines 1 3\r\ntwo\r\n");
    client.say("PUB to.lines 5\r\nthree\r\n");
    expect(peer.hear()).toBe("pub to.lines three\n");
    peer.socket.hangUp();
    expect(rig.fabric.hasInterest(rig.accounts.global.index, "to.lines")).toBeFalse();
  });

  test("is registered with its account and record, and is not counted as a client", () => {
    const rig = open({ maxConnections: 1 });
    const peer = new LinePeer(rig);
    const { connections } = rig.broker;
    expect(Array.from(connections.open, ({ session }) => session.kind)).toEqual(["leafnode"]);
    const [opened] = connections.open;
    expect(opened?.session.account).toBe(rig.accounts.global);
    expect(opened?.session.record()).toMatchObject({ id: 1, name: "lines", account: "$G" });
    expect(opened?.connection.label).toBe(`127.0.0.1:${peer.socket.remotePort} - lid:1`);
    expect([...connections.clients]).toEqual([]);
    expect(connections.findClient(1)).toBeUndefined();
    expect(rig.broker.status()).toMatchObject({ connections: 0, totalConnections: 0 });
    expect(rig.broker.sendLameDuck(1)).toBe("no such client id");
    // The session does not count towards the client limit, so one client can still connect and a
    // lower limit does not close it.
    expect(rig.client().say("PING\r\n")).toBe("PONG\r\n");
    rig.broker.applyLimits({ ...rig.broker.limits, maxConnections: 1 });
    expect(connections.open.size).toBe(2);
    peer.socket.hangUp();
    expect(connections.open.size).toBe(1);
    expect(connections.closed()).toMatchObject([{ id: 1, name: "lines" }]);
  });

  test("does not notify client listeners", () => {
    const rig = open();
    const told: string[] = [];
    rig.broker.listen({
      onConnected: () => void told.push("connected"),
      onDisconnected: () => void told.push("disconnected"),
      onAuthenticationFailed: () => void told.push("failed"),
      onRefusedClosed: () => void told.push("refused"),
    });
    new LinePeer(rig).socket.hangUp();
    expect(told).toEqual([]);
  });

  test("waits for a full receiver in the middle of a chunk, as clients do", () => {
    const rig = open();
    const slow = rig.client();
    slow.say("SUB a 1\r\n");
    slow.socket.room = 0;
    const peer = new LinePeer(rig);
    const line = `pub a ${"x".repeat(64 * 1024)}\n`;
    peer.say(`${line.repeat(50)}sub b\n`);
    expect(peer.socket.isPaused).toBeTrue();
    expect(rig.fabric.hasInterest(rig.accounts.global.index, "b")).toBeFalse();
    slow.socket.makeRoom(Number.POSITIVE_INFINITY);
    rig.time.turn();
    expect(peer.socket.isPaused).toBeFalse();
    expect(slow.socket.take().match(/MSG a 1 65536/g)).toHaveLength(50);
    expect(rig.fabric.hasInterest(rig.accounts.global.index, "b")).toBeTrue();
  });

  test("that reads too slowly is disconnected like any other", () => {
    const rig = open({ maxPending: 100_000 });
    const peer = new LinePeer(rig);
    peer.say("sub a\n");
    peer.socket.room = 0;
    const body = "x".repeat(60_000);
    const client = rig.client();
    client.say(`PUB a ${body.length}\r\n${body}\r\n`);
    client.say(`PUB a ${body.length}\r\n${body}\r\n`);
    expect(peer.socket.endReason).toBe("Slow Consumer (Pending Bytes)");
    expect(rig.broker.slowConsumersIn("$G")).toBe(1);
  });

  test("stays in lame duck until the clients are gone, and ends with the broker", () => {
    const rig = open();
    const client = rig.client();
    const peer = new LinePeer(rig);
    const lameDuck = new LameDuck({
      disconnect: ({ connection }) => connection.closeFor(closedReason.serverShutdown),
      broker: rig.broker,
      timers: rig.time,
      random: { bytes: (length) => new Uint8Array(length), below: () => 0 },
      log: rig.log,
      durationMillis: 100,
      graceMillis: 50,
      onDone: () => {
        expect([client.socket.isShutDown, peer.socket.isShutDown]).toEqual([true, false]);
        rig.broker.stop();
      },
    });
    lameDuck.begin();
    rig.time.advance(200);
    expect(peer.socket.endReason).toBe("Server Shutdown");
    expect(rig.broker.connections.open.size).toBe(0);
  });

  test("ends when its account is removed, at run time or by a reload", () => {
    for (const isReload of [false, true]) {
      const rig = open({ accounts: [account("A")] });
      const peer = new LinePeer(rig, rig.accounts.find("A") ?? expect.unreachable());
      peer.say("sub a\n");
      if (isReload) {
        const replaced = rig.accounts.replace(defaultOptions);
        rig.broker.applyAuthentication(
          rig.broker.authenticator,
          replaced.ok ? replaced.value : null,
        );
      } else {
        rig.broker.applyAccounts(rig.accounts.remove("A") ?? expect.unreachable());
      }
      expect(peer.hear()).toBe("-ERR 'Account Authentication Expired'\r\n");
      expect(peer.socket.isShutDown).toBeTrue();
      expect(rig.broker.indexOf("A")).toBeUndefined();
    }
  });
});
