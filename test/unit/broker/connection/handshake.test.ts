import { describe, expect, test } from "bun:test";
import { NetworkError } from "../../../../src/base/server-error.ts";
import type { TlsPolicy } from "../../../../src/broker/connection/transport-security.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import { bytesOf, type FakeClient, FakeSocket, fabrics, openRig, type Rig } from "../broker-rig.ts";
import { plainSession } from "../played-security.ts";

const required: TlsPolicy = {
  isHandshakeFirst: false,
  fallbackMillis: 0,
  allowsPlain: false,
  timeoutMillis: 2000,
};
const hello = new Uint8Array([0x16, 3, 1, 0]);
const [, makeFabric] = fabrics[0] ?? [];

function rigWith(policy: Partial<TlsPolicy>, options: Partial<Options> = {}): Rig {
  if (makeFabric === undefined) {
    throw new Error("there is a plain fabric");
  }
  const rig = openRig(makeFabric, options);
  rig.security.policy = { ...required, ...policy };
  return rig;
}

/** Completes the only pending handshake, and gives the client its encrypted socket. */
function agree(rig: Rig): FakeSocket {
  const [handshake] = rig.security.handshakes.splice(0);
  const socket = new FakeSocket();
  socket.handlers = handshake?.open(socket, plainSession) ?? null;
  rig.time.turn();
  return socket;
}

function sayOn(rig: Rig, socket: FakeSocket, text: string): string {
  socket.handlers?.data(bytesOf(text));
  rig.time.turn();
  return socket.take();
}

function closedReason(rig: Rig): string | undefined {
  return rig.broker.connections.closed()[0]?.reason;
}

function sayHello(client: FakeClient): void {
  client.socket.handlers?.data(hello);
}

describe("a client that must speak TLS", () => {
  test("gets one plaintext INFO and then continues encrypted", () => {
    const rig = rigWith({});
    const client = rig.client();
    expect(client.info).toStartWith("INFO ");
    sayHello(client);
    expect(rig.security.handshakes).toMatchObject([{ hello, timeoutMillis: 2000 }]);
    const socket = agree(rig);
    expect(socket.take()).toBe("");
    expect(sayOn(rig, socket, "CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
    expect(client.hear()).toBe("");
    const [open] = [...rig.broker.connections.open];
    expect(open?.session.record().tls).toEqual({
      ...plainSession,
      isHandshakeFirst: false,
    });
  });

  test("is closed if it sends plaintext, and its input is ignored", () => {
    const rig = rigWith({});
    expect(rig.client().say("CONNECT {}\r\nPING\r\n")).toBe("");
    expect(closedReason(rig)).toBe("TLS Handshake Failure");
    expect(rig.log.has("tls: first record does not look like a TLS handshake")).toBe(true);
  });

  test("must both start and finish the handshake within the handshake timeout", () => {
    const rig = rigWith({});
    const silent = rig.client();
    rig.time.advance(1990);
    expect(silent.socket.isClosed).toBe(false);
    rig.time.advance(60);
    expect(silent.socket.isClosed).toBe(true);
    const slow = rig.client();
    rig.time.advance(1500);
    sayHello(slow);
    expect(rig.security.handshakes).toMatchObject([{ timeoutMillis: 500 }]);
  });

  test("starts authentication only after the handshake", () => {
    const authorization = { token: "t", timeoutMillis: 1000 };
    const rig = rigWith(
      {},
      {
        authorization: { ...defaultOptions.authorization, ...authorization },
      },
    );
    const client = rig.client();
    rig.time.advance(1500);
    sayHello(client);
    const socket = agree(rig);
    rig.time.advance(900);
    expect(socket.isClosed).toBe(false);
    rig.time.advance(200);
    expect(socket.take()).toContain("Authentication Timeout");
  });

  test("is closed with that reason if its handshake fails, and cancels the handshake if it disconnects", () => {
    const rig = rigWith({});
    const failing = rig.client();
    sayHello(failing);
    rig.security.handshakes.splice(0)[0]?.fail(new NetworkError("EPROTO", "tls: no"));
    expect(closedReason(rig)).toBe("TLS Handshake Failure");
    expect(rig.log.has("TLS handshake error: tls: no")).toBe(true);
    sayHello(rig.client());
    rig.broker.closeAll("Server Shutdown");
    expect(rig.security.givenUp).toBe(1);
  });

  test("is turned away when too many handshakes start", () => {
    const rig = rigWith({});
    rig.security.left = 0;
    const client = rig.client();
    sayHello(client);
    expect(client.hear()).toBe(
      "-ERR 'Connection throttling is active. Please try again later.'\r\n",
    );
  });

  test("may need several chunks to send its server name", () => {
    const rig = rigWith({});
    rig.security.enough = 8;
    const client = rig.client();
    sayHello(client);
    expect(rig.security.handshakes).toHaveLength(0);
    sayHello(client);
    expect(rig.security.handshakes).toMatchObject([
      { hello: new Uint8Array([...hello, ...hello]) },
    ]);
  });

  test("in-process connections use no TLS, and none is announced", () => {
    const client = rigWith({}).client("in-process");
    expect(client.info).not.toContain("tls");
    expect(client.say("CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
  });

  test("can connect through a proxy whose header is plaintext", () => {
    const rig = rigWith({}, { proxyProtocol: true });
    const client = rig.client();
    const header = bytesOf("PROXY TCP4 1.2.3.4 5.6.7.8 99 4222\r\n");
    client.socket.handlers?.data(new Uint8Array([...header, ...hello]));
    expect(rig.security.handshakes).toMatchObject([{ hello }]);
    agree(rig);
    const [open] = [...rig.broker.connections.open];
    expect(open?.connection.host).toBe("1.2.3.4");
  });
});

describe("when plaintext clients are also allowed", () => {
  test("the first byte decides", () => {
    const rig = rigWith({ allowsPlain: true });
    expect(rig.client().say("CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
    sayHello(rig.client());
    expect(sayOn(rig, agree(rig), "CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
  });

  test("a client that stays silent past the handshake timeout is kept", () => {
    const rig = rigWith({ allowsPlain: true });
    const client = rig.client();
    rig.time.advance(2100);
    expect(client.say("CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
  });
});

describe("with handshake_first", () => {
  test("INFO is sent after the handshake", () => {
    const rig = rigWith({ isHandshakeFirst: true });
    const client = rig.client();
    expect(client.info).toBe("");
    sayHello(client);
    const socket = agree(rig);
    expect(socket.take()).toMatch(/^INFO .*"tls_required":true/);
    expect(client.hear()).toBe("");
  });

  test("a client that waits for INFO gets it in plaintext after the fallback delay, if one is set", () => {
    const rig = rigWith({ isHandshakeFirst: true, fallbackMillis: 50 });
    const early = rig.client();
    sayHello(early);
    expect(agree(rig).take()).toStartWith("INFO ");
    const late = rig.client();
    expect(late.info).toBe("");
    rig.time.advance(100);
    expect(late.hear()).toStartWith("INFO ");
    sayHello(late);
    expect(agree(rig).take()).toBe("");
  });

  test("plaintext is accepted only after a plaintext INFO", () => {
    const policy = { isHandshakeFirst: true, allowsPlain: true };
    expect(rigWith(policy).client().say("CONNECT {}\r\nPING\r\n")).toBe("");
    const rig = rigWith({ ...policy, fallbackMillis: 50 });
    const client = rig.client();
    rig.time.advance(100);
    expect(client.say("CONNECT {}\r\nPING\r\n")).toContain("PONG\r\n");
  });
});
