import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { shares } from "../../../../src/base/scheduler.ts";
import { NetworkError } from "../../../../src/base/server-error.ts";
import { addressOf } from "../../../../src/formats/address.ts";
import { BunNetwork } from "../../../../src/host/network/bun-network.ts";
import { ipv4OfName } from "../../../../src/host/network/listening.ts";
import { plainAddress } from "../../../../src/host/network/network-failure.ts";
import type { Socket, SocketHandlers } from "../../../../src/ports/network.ts";
import { DeafListener } from "../../../support/deaf-listener.ts";
import { lacks } from "../../../support/system-features.ts";

const silent = { data() {}, drain() {}, close() {} };

function refusal(host: string, port: number): NetworkError {
  try {
    new BunNetwork().listen({ host, port }, () => silent).stop();
  } catch (failure) {
    if (failure instanceof NetworkError) {
      return failure;
    }
    throw failure;
  }
  throw new Error("it listened");
}

describe("listening", () => {
  test("on all addresses is reachable over IPv4, and reports the peer without the IPv6 prefix", async () => {
    const accepted = Promise.withResolvers<Socket>();
    const listener = new BunNetwork().listen({ host: "0.0.0.0", port: 0 }, (opened) => {
      accepted.resolve(opened);
      return silent;
    });
    const client = await Bun.connect({
      hostname: "127.0.0.1",
      port: listener.port,
      socket: { data() {} },
    });
    const socket = await accepted.promise;
    expect(socket.remoteAddress).toBe("127.0.0.1");
    expect(socket.localAddress).toBe("127.0.0.1");
    expect(socket.localPort).toBe(listener.port);
    client.end();
    listener.stop();
  });

  test("a receiver can keep a half-closed socket writable until it ends it", async () => {
    const ended = Promise.withResolvers<Socket>();
    using listener = new BunNetwork().listen({ host: "127.0.0.1", port: 0 }, (opened) => ({
      ...silent,
      peerEnded: () => {
        ended.resolve(opened);
        return true;
      },
    }));
    const received = Promise.withResolvers<string>();
    await Bun.connect({
      hostname: "127.0.0.1",
      port: listener.port,
      allowHalfOpen: true,
      socket: {
        open: (client) => client.shutdown(),
        data: (client, chunk) => {
          received.resolve(chunk.toString());
          client.end();
        },
      },
    });
    const socket = await ended.promise;
    expect(socket.write(Buffer.from("late"), 0, 4)).toBe(4);
    socket.end();
    expect(await received.promise).toBe("late");
  });

  test("a half-closed peer still gets its response, and is then closed", async () => {
    const network = new BunNetwork();
    const closed = Promise.withResolvers<Error | undefined>();
    const listener = network.listen({ host: "127.0.0.1", port: 0 }, (opened) => ({
      data: (chunk) => {
        const answer = Uint8Array.from(chunk);
        setImmediate(() => opened.write(answer, 0, answer.length));
      },
      drain() {},
      close: closed.resolve,
    }));
    const heard: string[] = [];
    const over = Promise.withResolvers<void>();
    await Bun.connect({
      hostname: "127.0.0.1",
      port: listener.port,
      allowHalfOpen: true,
      socket: {
        open: (socket) => {
          socket.write("PING");
          socket.shutdown();
        },
        data: (_socket, chunk) => {
          heard.push(chunk.toString());
        },
        close: () => over.resolve(),
      },
    });
    await over.promise;
    expect(heard).toEqual(["PING"]);
    expect(await closed.promise).toBeUndefined();
    listener.stop();
  });

  test("accepts a burst of connections over several turns, and loses none of their data", async () => {
    let turn = 0;
    const count = (): void => {
      turn++;
      counting = setImmediate(count);
    };
    let counting = setImmediate(count);
    const inTurn = new Map<number, number>();
    const heard = new Set<string>();
    const all = Promise.withResolvers<void>();
    const clients = 40;
    const listener = new BunNetwork().listen({ host: "127.0.0.1", port: 0 }, () => {
      inTurn.set(turn, (inTurn.get(turn) ?? 0) + 1);
      // Simulate one millisecond of work per response.
      for (const end = performance.now() + 1; performance.now() < end;) {}
      return {
        data: (chunk) => {
          heard.add(Buffer.from(chunk).toString());
          if (heard.size === clients) {
            all.resolve();
          }
        },
        drain() {},
        close() {},
      };
    });
    const { port } = listener;
    const connected = Array.from({ length: clients }, (_, at) =>
      Bun.connect({
        hostname: "127.0.0.1",
        port,
        socket: { open: (socket) => void socket.write(`hello ${at}`), data() {} },
      }),
    );
    await all.promise;
    clearImmediate(counting);
    expect(Math.max(...inTurn.values())).toBeLessThanOrEqual(shares.connections.maxMillis + 1);
    for (const client of await Promise.all(connected)) {
      client.end();
    }
    listener.stop();
  });

  test("on a host name binds its IPv4 address, as nats-server does", () => {
    expect(ipv4OfName("localhost")).toBe("127.0.0.1");
    expect(["::1", "127.0.0.1", "0.0.0.0", "", "no-such-host.invalid"].map(ipv4OfName)).toEqual([
      null,
      null,
      null,
      null,
      null,
    ]);
  });

  test("on an address of another machine is refused", () => {
    expect(refusal("192.0.2.1", 0)).toMatchObject({
      code: "EADDRNOTAVAIL",
      message: "listen tcp 192.0.2.1:0: bind: cannot assign requested address",
    });
  });

  test("on a name without address is refused", () => {
    expect(refusal("no-such-host.invalid", 0)).toMatchObject({
      code: "ENOTFOUND",
      message: "listen tcp: lookup no-such-host.invalid: no such host",
    });
  });

  test("on an invalid port is refused", () => {
    expect(refusal("127.0.0.1", 70_000).message).toBe("listen tcp: address 70000: invalid port");
  });
});

describe("dialling", () => {
  const dial = (host: string, port: number, timeoutMillis = 10_000): Promise<unknown> => {
    const { promise, resolve } = Promise.withResolvers<unknown>();
    const open = (socket: Socket): SocketHandlers => {
      resolve(socket);
      return silent;
    };
    new BunNetwork().dial({ host, port, timeoutMillis }, open, resolve);
    return promise;
  };

  test("an unresolvable name or an invalid port fails with a descriptive error", async () => {
    // A name with an empty label fails in the same way with and without a DNS server.
    expect(await dial("no-such-host..invalid", 4222)).toMatchObject({
      name: "NetworkError",
      code: "ENOTFOUND",
      message: "dial tcp: lookup no-such-host..invalid: no such host",
    });
    const failure = (await dial("127.0.0.1", 70_000)) as NetworkError;
    expect(failure).toBeInstanceOf(NetworkError);
    expect(failure.message).toStartWith("dial tcp 127.0.0.1:70000: connect: ");
    expect(failure.cause).toBeInstanceOf(Error);
  });

  test.skipIf(lacks("Linux system calls"))(
    "a listener that never accepts causes a timeout",
    async () => {
      using deaf = new DeafListener();
      const outcomes = await Promise.all([1, 2, 3, 4].map(() => dial("127.0.0.1", deaf.port, 200)));
      expect(outcomes.at(-1)).toMatchObject({
        code: "ETIMEDOUT",
        message: `dial tcp 127.0.0.1:${deaf.port}: i/o timeout`,
      });
    },
  );
});

describe("addresses", () => {
  test("are formatted in their plain form", () => {
    expect(plainAddress("::ffff:10.0.0.1")).toBe("10.0.0.1");
    expect(plainAddress("::1")).toBe("::1");
    expect(plainAddress(undefined)).toBe("");
    expect(addressOf("::1", 4222)).toBe("[::1]:4222");
    expect(addressOf("localhost", 4222)).toBe("localhost:4222");
  });
});

describe("an exception in our code ends the process, even during the program's top-level await", () => {
  const host = JSON.stringify(join(import.meta.dir, "../../../../src/host/bun-host.ts"));
  const listen = (handlers: string): string => `
    const told = { data() {}, drain() {}, close() {}, ...${handlers} };
    const { port } = host.network.listen({ host: "127.0.0.1", port: 0 }, () => told);
    const client = await Bun.connect({ hostname: "127.0.0.1", port, socket: { data() {} } });
    client.write("x");
    client.end();
  `;
  const rows: readonly (readonly [string, string])[] = [
    ["hearing bytes", listen("{ data: fail }")],
    ["hearing an end", listen("{ close: fail }")],
    ["in a timer", "host.timers.after(1, fail);"],
    ["in a repeated timer", "host.timers.every(1, fail);"],
    ["at the end of a turn", "host.timers.endOfTurn(fail);"],
    [
      "answering a request",
      `const { port } = host.http.serve({ host: "127.0.0.1", port: 0, tls: null }, fail);
      void fetch("http://127.0.0.1:" + port);`,
    ],
  ];
  const run = (body: string): { code: number | null; text: string } => {
    const program = `
      import { BunHost } from ${host};
      const host = new BunHost();
      const fail = () => { throw new Error("broken invariant"); };
      ${body}
      await new Promise(() => setTimeout(() => {}, 60_000));
    `;
    const env = { ...process.env, NODE_ENV: "production" };
    const done = Bun.spawnSync([process.execPath, "-e", program], { timeout: 15_000, env });
    return { code: done.exitCode, text: done.stderr.toString() };
  };

  test.each(rows)("%s", (_, body) => {
    const { code, text } = run(body);
    expect(text).toContain("broken invariant");
    expect(code).toBe(1);
  });

  test("unless the program handles uncaughtException", () => {
    const listens = `process.on("uncaughtException", ({ message }) => {
      console.error("heard: " + message);
      setTimeout(() => process.exit(7), 10);
    });`;
    expect(run(`${listens} host.timers.after(1, fail);`)).toEqual({
      code: 7,
      text: "heard: broken invariant\n",
    });
  });
});
