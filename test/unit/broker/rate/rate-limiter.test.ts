import { describe, expect, test } from "bun:test";
import { Authenticator } from "../../../../src/auth/authenticator.ts";
import {
  maxReadAheadBytes,
  maxTotalReadAheadBytes,
  minReadAheadBytes,
} from "../../../../src/broker/rate/input-backlog.ts";
import { maxDisconnectedBacklogs } from "../../../../src/broker/rate/rate-limiter.ts";
import { brokerLimitsOf } from "../../../../src/broker/session/session-deps.ts";
import { loadOptionsFromText } from "../../../../src/config/load.ts";
import type { Options } from "../../../../src/config/options/options.ts";
import { closedReason } from "../../../../src/protocol/closed-reason.ts";
import { violation } from "../../../../src/protocol/violation.ts";
import type { Fabric } from "../../../../src/wasm/fabric.ts";
import { fileName, memoryPorts } from "../../config/loading.ts";
import { type FakeClient, fabrics, openRig, type Rig } from "../broker-rig.ts";

const load = (text: string): Options =>
  loadOptionsFromText(text, fileName, memoryPorts({})).options;
const publishes = (count: number, size = 0, subject = "a"): string =>
  `PUB ${subject} ${size}\r\n${"x".repeat(size)}\r\n`.repeat(count);
const beyondReadAhead = publishes(maxReadAheadBytes / 8192, 8192);
const accounts = (account: string, a = "", b = ""): string =>
  `accounts { A { users: [{ user: a\n${a} }, { user: b\n${b} }]\n${account} } }`;

class Scene {
  readonly rig: Rig;

  constructor(makeFabric: () => Fabric, config: string) {
    this.rig = openRig(makeFabric, load(config));
  }

  /** The text is sent in the same chunk as CONNECT. */
  client(text = "", user = "a"): FakeClient {
    const client = this.rig.client();
    client.sayOnly(`CONNECT {"verbose":false,"user":"${user}"}\r\n${text}`);
    this.rig.time.turn();
    return client;
  }

  /**
   * The number of messages that the server has taken from each open client, after this much time.
   */
  after(millis: number): readonly number[] {
    this.rig.time.advance(millis);
    const { clients } = this.rig.broker.connections;
    return Array.from(clients, ({ session }) => session.record().received.messages);
  }

  /** Applies the top-level block and the users' blocks. */
  reload(config: string): void {
    const { broker, crypto, time } = this.rig;
    const options = load(config);
    broker.applyLimits(brokerLimitsOf(options));
    broker.applyAuthentication(new Authenticator(options, crypto), null);
    time.turn();
  }
}

const sum = (counts: readonly number[]): number => counts.reduce((one, other) => one + other, 0);
const received = (client: FakeClient): number => client.hear().split("MSG ").length - 1;

function expectAbout(actual: number | undefined, wanted: number, share = 0.05): void {
  expect(actual).toBeWithin(wanted * (1 - share), wanted * (1 + share) + 1);
}

describe.each(fabrics)("rate limits over %s", (_name, makeFabric) => {
  const open = (config: string): Scene => new Scene(makeFabric, config);

  test.each([
    ["messages: 100", 0, 1000],
    ["messages: 2000, message_burst: 1", 0, 20_000],
    ["messages: 100, message_burst: 1000", 0, 2000],
    ["bytes: 10000", 100, 1000],
    ["bytes: 10000, messages: 50", 100, 500],
    ["bytes: 10000, byte_burst: 10", 100, 1000],
  ])("a flood gets its rate: %s", (rates, size, wanted) => {
    const scene = open(`rate_limit { ${rates} }`);
    const subscriber = scene.client("SUB a 1\r\n");
    const flood = scene.client(publishes(2 * wanted, size) + beyondReadAhead);
    scene.after(10_000);
    expectAbout(received(subscriber), wanted, 0.03);
    expect(flood.socket.isPaused).toBeTrue();
  });

  test("a message above the byte burst passes whole, and delays the next one", () => {
    const scene = open("rate_limit { bytes: 100000, byte_burst: 1000 }");
    scene.client(publishes(3, 1_000_000));
    expect([0, 9900, 200, 10_000].map((millis) => scene.after(millis)[0])).toEqual([1, 1, 2, 3]);
  });

  test("a limit that is added while a large message arrives applies after that message", () => {
    const scene = open("");
    const text = publishes(2, 1_000_000);
    const client = scene.client(text.slice(0, 500_000));
    scene.reload("rate_limit { messages: 1 }");
    client.say(`${text.slice(500_000)}${publishes(1)}`);
    expect([scene.after(0), scene.after(1010)]).toEqual([[2], [3]]);
  });

  test("a client that sends no CONNECT is limited, also after a reload", () => {
    const scene = open("rate_limit { messages: 4 }");
    const [first, second] = [scene.rig.client(), scene.rig.client()];
    first.say(publishes(9));
    scene.reload("rate_limit { messages: 3 }");
    second.say(publishes(9));
    expect(scene.after(0)).toEqual([1, 1]);
  });

  test("the most specific block decides each scope", () => {
    const scene = open(`
      system_account: SYS
      rate_limit {
        per_connection { messages: 10 }, per_user { messages: 40 }, per_account { messages: 80 }
        accounts { D { per_connection { messages: 60 }, per_user: unlimited } }
      }
      accounts {
        A { users: [{ user: a }, { user: b, rate_limit { per_connection: unlimited } }] }
        C { users: [{ user: c }, { user: d, rate_limit: unlimited }]
            rate_limit { messages: 500, per_connection { messages: 20 } } }
        D { users: [{ user: e }] }
        SYS { users: [{ user: sys }] }
      }`);
    for (const user of ["a", "b", "c", "d", "e", "sys"]) {
      scene.client(publishes(6000), user);
    }
    const counts = scene.after(10_000);
    for (const [at, wanted] of [100, 400, 200, 4800, 600, 6000].entries()) {
      expectAbout(counts[at], wanted);
    }
  });

  describe("connections that share a limit", () => {
    test("get equal shares, however many they are", () => {
      const scene = open(accounts("rate_limit { messages: 1000, message_burst: 1 }"));
      for (let count = 0; count < 1000; count++) {
        scene.client(publishes(30));
      }
      const counts = scene.after(10_000);
      expectAbout(sum(counts), 10_000, 0.01);
      expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(2);
    });

    test("get equal bytes with messages of different sizes, whichever used the burst", () => {
      const scene = open(accounts("", "rate_limit { bytes: 10000, byte_burst: 50000 }"));
      scene.client(publishes(200, 1000));
      scene.client(publishes(2000, 50));
      const [large = 0, small] = scene.after(10_000);
      expectAbout(large - 50, 50);
      expectAbout(small, 1000);
    });

    test("leave to the others what a narrower limit does not let one of them use", () => {
      const scene = open(accounts("rate_limit { messages: 300 }", "rate_limit { messages: 60 }"));
      for (const user of ["a", "a", "b", "b"]) {
        scene.client(publishes(2000), user);
      }
      const before = scene.after(1000);
      for (const [at, count] of scene.after(10_000).entries()) {
        expectAbout(count - (before[at] ?? 0), at < 2 ? 300 : 1200);
      }
    });

    test("do not delay a light client by more than one message's time", () => {
      const scene = open(accounts("rate_limit { messages: 100 }"));
      const light = scene.client();
      for (let count = 0; count < 50; count++) {
        scene.client(publishes(100));
      }
      for (let count = 1; count <= 10; count++) {
        scene.after(1003);
        expect(light.say("SUB b 1\r\nPING\r\n")).toStartWith("PONG\r\n");
        light.say(publishes(1));
        expect(scene.after(11)[0]).toBe(count);
      }
    });

    test.each([
      ["messages: 10, message_burst: 1", 1, 50, 50],
      ["messages: 10, message_burst: 1", 4, 20, 80],
      ["bytes: 1000, byte_burst: 500", 1, 10, 100],
    ])("are not starved by reconnecting clients: %s, %d of them", (rates, count, own, others) => {
      const scene = open(accounts(`rate_limit { ${rates} }`));
      const steady = scene.client(`SUB a 1\r\n${publishes(200, 500)}`);
      const publishOnce = (): FakeClient => scene.client(`${publishes(1, 50, "b")}PING\r\n`, "b");
      const clients = Array.from({ length: count }, publishOnce);
      let reconnects = 0;
      for (let step = 0; step < 2000; step++) {
        scene.rig.time.advance(5);
        for (const [at, client] of clients.entries()) {
          if (client.hear().includes("PONG")) {
            client.socket.hangUp();
            clients[at] = publishOnce();
            reconnects += 1;
          }
        }
      }
      expectAbout(received(steady), own, 0.2);
      expectAbout(reconnects, others, 0.2);
    });

    test("do not queue a light client's small messages behind each large one of a flood", () => {
      const scene = open(accounts("rate_limit { bytes: 100000 }"));
      const light = scene.client();
      scene.client(publishes(200, 20_000));
      scene.after(1000);
      let roundTrips = 0;
      light.say("PING\r\n");
      light.sayOnly(`${publishes(1, 10)}PING\r\n`);
      for (let step = 0; step < 1000; step++) {
        scene.rig.time.advance(10);
        if (light.hear().includes("PONG")) {
          light.sayOnly(`${publishes(1, 10)}PING\r\n`);
          roundTrips += 1;
        }
      }
      expect(roundTrips).toBeGreaterThan(900);
    });

    test("gain nothing by reconnecting, and the budget is dropped when it has refilled", () => {
      const scene = open(accounts("", "rate_limit { messages: 1, message_burst: 5 }"));
      scene.client(publishes(5)).socket.hangUp();
      scene.client(publishes(2));
      expect([scene.after(900), scene.after(1200)]).toEqual([[0], [2]]);
      scene.rig.broker.closeAll(closedReason.kicked);
      expect(scene.rig.broker.rates.status().sharedBudgets).toBe(1);
      scene.after(5000);
      expect(scene.rig.broker.rates.status().sharedBudgets).toBe(0);
    });

    test("are one user if the server does not check their names", () => {
      const scene = open("rate_limit { per_user { messages: 4 } }");
      scene.client(publishes(1), "a");
      scene.client(publishes(1), "b");
      expect(scene.after(0)).toEqual([1, 0]);
    });
  });

  describe("a throttled client", () => {
    test("gains nothing by sending CONNECT again", () => {
      const scene = open("rate_limit { messages: 4 }");
      scene.client(`${publishes(1)}CONNECT {"verbose":false}\r\n`.repeat(5));
      expect(scene.after(0)).toEqual([1]);
    });

    test("gets its PONG after a second, when its subscriptions are in effect", () => {
      const scene = open("rate_limit { messages: 10 }");
      const flood = scene.client(`${publishes(100)}SUB b 1\r\nPING\r\n`);
      scene.after(900);
      expect(flood.hear()).toBe("");
      scene.after(150);
      expect(flood.hear()).toStartWith("PONG\r\n");
      scene.client(publishes(1, 0, "b"));
      expect(received(flood)).toBe(1);
    });

    test.each([
      "PUB $JS.ACK.S.C.1.1.1.1.0 4\r\n+ACK\r\n",
      "PUB $JS.FC.S.C.x 0\r\n\r\n",
      "PUB $JS.API.CONSUMER.MSG.NEXT.S.C r 1\r\n1\r\n",
      "PUB a.CONSUMER.MSG.NEXT.S.C r 1\r\n1\r\n",
      "pub\t a  \t1 \nx\r\n",
    ])("cannot pass the limit with %j", (text) => {
      const scene = open("rate_limit { messages: 10, message_burst: 1 }");
      scene.client(`SUB > 1\r\n${text.repeat(100)}`);
      expect(scene.after(1050)).toEqual([11]);
    });

    test.each([1, 2, 7, 150, 1000])("may send its input in pieces of %d bytes", (size) => {
      const ops = `${publishes(2, 300)}PUB ${"s".repeat(400)} r 6\r\nPING\r\n\r\nPING\r\n${publishes(3)}`;
      const text = `SUB > 1\r\n${ops.repeat(2)}`;
      const [free, limited] = ["", "rate_limit { messages: 100, message_burst: 1 }"].map(
        (config) => {
          const scene = open(config);
          const client = scene.client();
          for (let at = 0; at < text.length; at += size) {
            client.sayOnly(text.slice(at, at + size));
          }
          scene.after(500);
          return client.hear();
        },
      );
      expect(limited).toBe(free);
    });

    test.each([
      ["an unknown operation", "WHAT\r\n"],
      ["a bad size", "PUB a x\r\n"],
      ["a wrong size", "PUB a 1\r\nxyz\r\n"],
      ["a large message", "PUB a 99999999\r\n"],
      ["a long line", `PUB ${"a".repeat(5000)}`],
    ])("gets the usual error for %s, after its earlier messages", (_what, text) => {
      const [free, limited] = ["", "rate_limit { messages: 10 }"].map((config) => {
        const scene = open(config);
        const client = scene.client(`SUB a 1\r\n${publishes(10)}${text}`);
        expect(scene.after(1500)).toEqual([]);
        return client.hear();
      });
      expect(limited).toBe(free);
    });

    test("frees its connection when it closes, and too many backlogs lock out only its user", () => {
      const scene = open(
        `max_connections: 1\n${accounts("limits { max_connections: 1 }", "rate_limit { messages: 1 }")}`,
      );
      for (let count = 0; count < maxDisconnectedBacklogs; count++) {
        const job = scene.client(publishes(2));
        expect(job.hear()).toBe("");
        job.socket.hangUp();
      }
      expect(scene.client().hear()).toContain("maximum account active connections");
      const other = scene.client("SUB a 1\r\n", "b");
      scene.after(1050);
      expect(received(other)).toBe(1);
    });

    test.each([
      "PUB $JS.ACK..*.> > 0\r\n\r\n",
      "PUB $O.. .. 0\r\n\r\n",
      "PUB $O.B.C.a \r 0\r\n\r\n",
      "HPUB $O.B.M.a * x 1\r\n{\r\n",
      "PUB $JS.API.STREAM.PURGE.OBJ_ r 4\r\nnull\r\n",
    ])("loses no earlier message by sending %j", (text) => {
      const scene = open("rate_limit { messages: 10 }");
      const client = scene.client(`SUB a 1\r\n${publishes(50)}PUB $O.B.C.b r 0\r\n\r\n${text}`);
      scene.after(6000);
      expect(received(client)).toBe(50);
    });

    test("still receives messages", () => {
      const scene = open("rate_limit { messages: 1 }");
      const flood = scene.client(`SUB b 1\r\n${publishes(10)}`);
      scene.client(publishes(1, 0, "b"));
      expect(received(flood)).toBe(1);
    });

    test("loses nothing when it closes, and leaves its queue group at once", () => {
      const scene = open("rate_limit { messages: 100 }");
      const subscriber = scene.client("SUB a 1\r\nSUB b q 2\r\n");
      const text = `SUB b q 1\r\n${publishes(1000)}PING\r\n${publishes(1000)}`;
      scene.client(text).socket.hangUp();
      scene.client(publishes(20, 0, "b"));
      expect(scene.after(20_000)).toHaveLength(2);
      expect(received(subscriber)).toBe(2020);
    });

    test("is read ahead up to a limit, and again when its backlog has shrunk", () => {
      const scene = open("rate_limit { messages: 100, message_burst: 1 }");
      const flood = scene.client(publishes(2));
      let count = 0;
      for (; count < 1000 && !flood.socket.isPaused; count++) {
        flood.sayOnly(publishes(1, 10_000));
      }
      expectAbout(count, maxReadAheadBytes / 10_000);
      scene.after(100);
      expect(flood.socket.isPaused).toBeFalse();
    });

    test("is hardly read ahead while its user has filled the backlogs of the server", () => {
      const scene = open(accounts("rate_limit { per_user { messages: 1 } }"));
      const text = publishes(maxReadAheadBytes / 1000 + 20, 1000);
      for (let count = 0; count < maxTotalReadAheadBytes / maxReadAheadBytes; count++) {
        scene.client(text);
      }
      expect(scene.client(publishes(2)).socket.isPaused).toBeFalse();
      expect(scene.client(publishes(2, minReadAheadBytes)).socket.isPaused).toBeTrue();
      expect(scene.client(publishes(9, minReadAheadBytes), "b").socket.isPaused).toBeFalse();
      scene.rig.broker.closeAll(closedReason.kicked);
      expect(scene.client(publishes(2, minReadAheadBytes)).socket.isPaused).toBeFalse();
    });

    test("gets the replies to its backlog after it has sent FIN", () => {
      const scene = open("rate_limit { messages: 10, message_burst: 1 }");
      const client = scene.client(`${publishes(5)}PING\r\n`);
      expect(client.socket.handlers?.peerEnded?.()).toBeTrue();
      expect(scene.after(1000)).toEqual([]);
      expect(client.hear()).toStartWith("PONG\r\n");
    });

    test("is disconnected when its login expires, and only its earlier input is published", () => {
      const scene = open("rate_limit { messages: 100, message_burst: 1 }");
      const subscriber = scene.client("SUB a 1\r\nSUB b q 2\r\n");
      const client = scene.client(`${publishes(10)}SUB b q 1\r\n${publishes(90)}`);
      const [, opened] = scene.rig.broker.connections.clients;
      opened?.connection.sendViolationKeepingInput(violation.userExpired);
      expect(client.hear()).toBe("-ERR 'User Authentication Expired'\r\n");
      expect(client.socket.isShutDown).toBeTrue();
      client.sayOnly(publishes(50));
      scene.after(300);
      const early = received(subscriber);
      expectAbout(early, 31);
      scene.client(publishes(20, 0, "b"));
      expect(scene.after(2000)).toHaveLength(2);
      expect(early + received(subscriber)).toBe(120);
      expect(scene.rig.broker.rates.status().droppedMessages).toBe(50);
    });

    test("is not stale while it is throttled, but is once its backlog has ended", () => {
      const scene = open('ping_interval: "100ms", ping_max: 1, rate_limit { messages: 1 }');
      const flood = scene.client(publishes(11));
      expect(scene.after(9900)).toEqual([10]);
      expect(flood.hear()).toBe("");
      expect(scene.after(2000)).toEqual([]);
      expect(flood.hear()).toBe("PING\r\n-ERR 'Stale Connection'\r\n");
    });

    test("can be kicked, and the others continue", () => {
      const scene = open(accounts("rate_limit { messages: 10, message_burst: 1 }"));
      scene.client(publishes(100));
      scene.client(publishes(100));
      const { broker } = scene.rig;
      broker.kick([...broker.connections.clients][1]?.connection.cid ?? 0);
      expect(scene.after(1050)).toEqual([11]);
      expect(broker.rates.status().droppedMessages).toBe(100);
      broker.stop();
      expect(broker.rates.status().throttledConnections).toBe(0);
    });

    test.each([
      ["directly", "a"],
      ["through an import", "b"],
    ])("is also stalled by a full receiver that it reaches %s", (_how, user) => {
      // A receiver is full at three quarters of max_pending.
      const scene = open(`max_pending: 1400KB, accounts {
        A { users: [{ user: a }], exports: [{ service: own }], imports: [{ service { account: B, subject: b } }]
            rate_limit { messages: 200, message_burst: 1 } }
        B { users: [{ user: b }], exports: [{ service: b }] }
      }`);
      const slow = scene.client(`SUB ${user} 1\r\n`, user);
      slow.socket.room = 0;
      scene.client(publishes(400, 8000, user));
      for (let step = 0; step < 1500; step++) {
        scene.after(1);
        slow.socket.makeRoom(100);
      }
      expect(scene.after(0)[1]).toBeLessThan(200);
      slow.socket.makeRoom(Number.POSITIVE_INFINITY);
      const [, before = 0] = scene.after(0);
      expectAbout((scene.after(500)[1] ?? 0) - before, 100);
      scene.after(2000);
      expect(received(slow)).toBe(400);
    });
  });

  test.each([
    ["a connection", (rates: string) => `${rates}\n${accounts("")}`],
    ["a user", (rates: string) => accounts("", rates)],
    [
      "an account",
      (rates: string) =>
        `${rates && `rate_limit { accounts { ${rates.replace("rate_limit", "A")} } }`}\n${accounts("")}`,
    ],
  ])("a reload adds, raises, lowers and removes the limit of %s", (_scope, configOf) => {
    const scene = open(configOf(""));
    const flood = scene.client();
    const rateAfter = (perSecond: number): number => {
      scene.reload(configOf(`rate_limit { messages: ${perSecond}, message_burst: 1 }`));
      flood.say(publishes(2000));
      const [before = 0] = scene.after(0);
      return (scene.after(1050)[0] ?? 0) - before;
    };
    expect(rateAfter(1)).toBe(1);
    expectAbout(rateAfter(1000), 1050);
    expectAbout(rateAfter(100), 105);
    scene.reload(configOf(""));
    expect(scene.after(0)).toEqual([6000]);
    expect(flood.socket.isPaused).toBeFalse();
  });
});
