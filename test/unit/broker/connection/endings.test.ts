// Tests what happens to a connection's waiting input when its peer leaves, and to its backlog when
// a stopping server closes it.

import { describe, expect, test } from "bun:test";
import { maxGuessesPerAddress } from "../../../../src/auth/hash-checks.ts";
import { maxUnreadMillis } from "../../../../src/broker/connection/closing-backlogs.ts";
import { authTimeoutMillis } from "../../../../src/config/options/auth-timeout.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import { closedReason } from "../../../../src/protocol/closed-reason.ts";
import {
  type FakeClient,
  fabrics,
  openRig,
  type Rig,
  slowHash,
  slowPassword,
} from "../broker-rig.ts";

const users = [
  { name: "script", password: slowHash },
  { name: "reader", password: "reader" },
].map((user) => ({ ...user, nkey: null, permissions: null, allowedConnectionTypes: [] }));
const withUsers = { authorization: { ...defaultOptions.authorization, users } };
const mebibyte = 1024 * 1024;
const body = "x".repeat(mebibyte / 16);

function reader(rig: Rig, subscription = "SUB a 1"): FakeClient {
  const client = rig.client();
  client.connect({ user: "reader", pass: "reader" });
  client.say(`${subscription}\r\n`);
  return client;
}

/** Sends a login and more in one write, and closes while the password is checked. */
function runScript(rig: Rig, pass: string, text: string, error?: Error): void {
  const { socket } = rig.client();
  const connect = JSON.stringify({ verbose: false, user: "script", pass });
  socket.handlers?.data(Buffer.from(`CONNECT ${connect}\r\n${text}`));
  socket.hangUp(error);
  rig.time.turn();
}

describe.each(fabrics)("a client that leaves during its login over %s", (_name, makeFabric) => {
  test.each([false, true])("publishes after it (reset: %p)", async (isReset) => {
    const error = isReset ? new Error("ECONNRESET") : undefined;
    const rig = openRig(makeFabric, withUsers);
    const listener = reader(rig);
    const timers = rig.time.armedCount;
    runScript(rig, slowPassword, "SUB b 1\r\nPING\r\nPUB a 1\r\n1\r\nPUB a 1\r\n2\r\n", error);
    await rig.crypto.finishBcrypt();
    expect(listener.hear()).toBe("MSG a 1 1\r\n1\r\nMSG a 1 1\r\n2\r\n");
    expect(rig.broker.connections.open.size).toBe(1);
    expect(rig.fabric.totals().subscriptions).toBe(1);
    expect(rig.time.armedCount).toBe(timers);
  });

  test("publishes nothing if it is refused", async () => {
    const rig = openRig(makeFabric, withUsers);
    const listener = reader(rig);
    runScript(rig, "wrong", "PUB a 1\r\n1\r\n");
    await rig.crypto.finishBcrypt();
    expect(listener.hear()).toBe("");
    expect(rig.broker.connections.open.size).toBe(1);
  });

  test("counts against max_connections until the authentication timeout at the latest", () => {
    const rig = openRig(makeFabric, { ...withUsers, maxConnections: 1 });
    runScript(rig, slowPassword, "PUB a 1\r\n1\r\n");
    rig.time.advance(authTimeoutMillis(rig.options) - 200);
    expect(rig.client().info).toContain("maximum connections exceeded");
    rig.time.advance(400);
    expect(rig.broker.connections.open.size).toBe(0);
    expect(rig.log.has("could not check the credentials in time")).toBeTrue();
    expect(rig.client().info).not.toContain("-ERR");
  });

  test("cannot grow the queue of password checks beyond its limit", async () => {
    const rig = openRig(makeFabric, withUsers);
    const listener = reader(rig);
    for (let guess = 0; guess < 2 * maxGuessesPerAddress; guess++) {
      runScript(rig, `${guess}`, "");
    }
    expect(rig.broker.connections.open.size).toBe(1 + maxGuessesPerAddress);
    rig.time.advance(authTimeoutMillis(rig.options) + 200);
    expect(rig.broker.connections.open.size).toBe(1);
    for (let check = 0; check < maxGuessesPerAddress; check++) {
      await rig.crypto.finishBcrypt();
    }
    runScript(rig, slowPassword, "PUB a 1\r\n1\r\n");
    await rig.crypto.finishBcrypt();
    expect(listener.hear()).toContain("MSG a 1 1\r\n1\r\n");
  });
});

describe.each(fabrics)("a client whose socket accepts no output over %s", (_name, makeFabric) => {
  test("leaves its queue groups, and is read until the socket reports its close", () => {
    const rig = openRig(makeFabric, withUsers);
    const [leaving, staying] = [reader(rig, "SUB a workers 1"), reader(rig, "SUB a workers 1")];
    leaving.socket.isShutDown = true;
    leaving.say("PING\r\n");
    leaving.say("PUB a 1\r\nx\r\n".repeat(20));
    expect(staying.hear()).toBe("MSG a 1 1\r\nx\r\n".repeat(20));
    leaving.socket.hangUp();
    expect(rig.broker.connections.closed().map(({ reason }) => reason)).toEqual(["Write Error"]);
  });
});

describe.each(fabrics)("a receiver that a stopping server closes over %s", (_name, makeFabric) => {
  const message = `MSG a 1 ${body.length}\r\n${body}\r\n`;
  const backlog = message.repeat(64);

  function behind(changes: Partial<Options> = {}) {
    const rig = openRig(makeFabric, { ...withUsers, ...changes });
    const [receiver, publisher] = [reader(rig), reader(rig, "SUB b 1")];
    const { socket } = receiver;
    socket.room = 0;
    for (let count = 0; count < 64; count++) {
      publisher.say(`PUB a ${body.length}\r\n${body}\r\n`);
      rig.time.advance(5);
    }
    const [opened] = rig.broker.connections.open;
    return { rig, socket, publisher, close: opened?.connection.closeFor.bind(opened.connection) };
  }

  test("gets its backlog and nothing newer, and its socket stays open until it closes", () => {
    const { rig, socket, publisher, close } = behind();
    close?.(closedReason.serverShutdown);
    publisher.say("PUB a 3\r\nnew\r\n");
    expect(rig.fabric.totals().subscriptions).toBe(1);
    for (let step = 0; step < 5; step++) {
      rig.time.advance(maxUnreadMillis - 500);
      socket.handlers?.data(Buffer.from("PING\r\nPONG\r\nSUB pub 2\r\nUNSUB 1\r\n"));
      socket.makeRoom(mebibyte);
    }
    expect(socket.take() === backlog).toBeTrue();
    rig.time.advance(1000);
    expect([socket.isShutDown, socket.isEnded]).toEqual([true, false]);
    socket.hangUp();
    expect(rig.broker.closingBacklogs.isEmpty).toBeTrue();
    expect(rig.log.has("Discarded")).toBeFalse();
  });

  test.each([
    ["a publish", "", ["PUB b 4\r\nlate\r\n"]],
    ["an acknowledgement", "", ["PING\r\npub\t$JS.ACK.S.w.1.1.1.1.0 0\r\n\r\n"]],
    ["a verb in two chunks", "", ["HP", "UB b 12 16\r\n"]],
    ["the publish after an unfinished one", "PUB b 4\r\nla", ["te\r\n", "PUB b 4\r\n"]],
  ])("is reset at %s, which is not published", (_input, before, chunks) => {
    const { rig, socket, publisher, close } = behind();
    socket.handlers?.data(Buffer.from(before));
    close?.(closedReason.serverShutdown);
    for (const chunk of chunks) {
      expect(socket.isReset).toBeFalse();
      socket.handlers?.data(Buffer.from(chunk));
    }
    expect(socket.isReset).toBeTrue();
    expect(publisher.hear()).not.toContain("late");
    expect(rig.broker.closingBacklogs.isEmpty).toBeTrue();
    const text = `Discarded ${backlog.length} bytes of backlog: the receiver is still publishing`;
    expect(rig.log.lines.filter((line) => line.includes(text))).toHaveLength(1);
  });

  test("is given up if it reads nothing, although it keeps sending", () => {
    const { rig, socket, close } = behind();
    close?.(closedReason.serverShutdown);
    socket.makeRoom(1000);
    for (let step = 0; step < 21; step++) {
      expect(socket.isEnded).toBe(step * 100 >= maxUnreadMillis);
      socket.handlers?.data(Buffer.from("PING\r\n"));
      rig.time.advance(100);
    }
    const text = `Discarded ${backlog.length - 1000} bytes of backlog: the receiver has read nothing for 2s`;
    expect(rig.log.lines.filter((line) => line.includes(text))).toEqual([
      expect.stringContaining("cid:1"),
    ]);
    expect(rig.broker.closingBacklogs.isEmpty).toBeTrue();
  });

  test("is not given up because the server's own process has paused", () => {
    const { rig, socket, close } = behind();
    close?.(closedReason.serverShutdown);
    rig.time.spend(2 * maxUnreadMillis);
    rig.time.advance(100);
    socket.makeRoom(8 * mebibyte);
    expect(socket.take() === backlog).toBeTrue();
  });

  test.each([
    [0, 3000],
    [2000, 1000],
    [5000, 50],
  ])("is a quiet link with a PING of %d ms ago, and is awaited for %d ms", (ageMillis, millis) => {
    const rig = openRig(makeFabric, withUsers);
    const { socket } = reader(rig);
    const [opened] = rig.broker.connections.open;
    rig.time.advance(10_000);
    const unansweredSinceMillis = rig.time.monotonicMillis() - ageMillis;
    Object.assign(opened?.session ?? {}, { unansweredSinceMillis });
    rig.broker.closeAll(closedReason.serverShutdown);
    rig.time.advance(millis - 1);
    expect([socket.isShutDown, socket.isEnded]).toEqual([true, false]);
    rig.time.advance(1);
    expect(socket.isEnded).toBeTrue();
    expect(rig.log.has("The last messages were not confirmed")).toBeTrue();
  });

  test("is given up at the write deadline, although it keeps reading", () => {
    const { rig, socket, close } = behind({ writeDeadlineMillis: 3000 });
    close?.(closedReason.serverShutdown);
    for (let step = 0; step < 31; step++) {
      socket.makeRoom(1000);
      rig.time.advance(100);
    }
    expect(socket.isEnded).toBeTrue();
    expect(rig.log.has("bytes of backlog: the write deadline of 3s has passed")).toBeTrue();
  });

  test("is awaited while its system sends what the socket has accepted", () => {
    const rig = openRig(makeFabric, withUsers);
    let unsent = 10;
    const socket = Object.assign(reader(rig).socket, { unsentBytes: () => unsent });
    rig.broker.closeAll(closedReason.serverShutdown);
    for (; unsent > 5; unsent--) {
      rig.time.advance(1000);
    }
    expect([socket.isShutDown, socket.isEnded]).toEqual([true, false]);
    rig.time.advance(maxUnreadMillis + 100);
    expect(socket.isEnded).toBeTrue();
    expect(rig.log.has("5 more in the socket may not arrive")).toBeTrue();
  });

  test.each([closedReason.kicked, closedReason.authenticationExpired, closedReason.revocation])(
    "gets no backlog if it is closed for another reason: %s",
    (reason) => {
      const { rig, socket, close } = behind();
      close?.(reason);
      socket.makeRoom(8 * mebibyte);
      expect(socket.take()).toBe("");
      expect(rig.broker.closingBacklogs.isEmpty).toBeTrue();
    },
  );
});
