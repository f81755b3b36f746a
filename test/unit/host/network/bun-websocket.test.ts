import { afterEach, describe, expect, test } from "bun:test";
import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import { NetworkError } from "../../../../src/base/server-error.ts";
import { BunNetwork } from "../../../../src/host/network/bun-network.ts";
import { BunWebsockets, HeadReader } from "../../../../src/host/network/bun-websocket.ts";
import type {
  UpgradeRequest,
  UpgradeResponse,
  WebsocketListener,
  WebsocketServeOptions,
  Wire,
  WireHandlers,
} from "../../../../src/ports/websocket.ts";
import {
  frame,
  handshake,
  opcode,
  RawWebsocket,
  sampleKey,
} from "../../../support/raw-websocket.ts";
import { waitUntil } from "../../../support/wait-until.ts";

const serving: WebsocketServeOptions = {
  host: "127.0.0.1",
  port: 0,
  compresses: false,
  maxCompressedBytes: () => 100_000,
  requestTimeoutMillis: 10_000,
  secure: null,
};

/** The server side of a connection, which records all events. */
class Kept implements WireHandlers {
  readonly heard: string[] = [];
  readonly chunks: Uint8Array[] = [];
  drains = 0;
  wire: Wire | null = null;

  message(bytes: Uint8Array): void {
    this.chunks.push(bytes);
    this.heard.push(Buffer.from(bytes).toString("latin1"));
  }

  drain(): void {
    this.drains += 1;
  }

  close(error?: Error): void {
    this.heard.push(error === undefined ? "<close>" : `<close: ${error.message}>`);
  }

  get open(): Wire {
    if (this.wire === null) {
      throw new Error("not open");
    }
    return this.wire;
  }
}

interface Served {
  readonly kept: Kept;
  readonly listener: WebsocketListener;
  readonly seen: UpgradeRequest[];
}

const listeners: WebsocketListener[] = [];

afterEach(() => {
  for (const listener of listeners.splice(0)) {
    listener[Symbol.dispose]();
  }
});

function serve(
  more: Partial<WebsocketServeOptions> = {},
  judge: ((request: UpgradeRequest) => UpgradeResponse) | null = null,
): Served {
  const kept = new Kept();
  const seen: UpgradeRequest[] = [];
  const accept = (): UpgradeResponse => ({
    kind: "accepted",
    headers: { "x-served-by": "midge", "Set-Cookie": "a=b" },
    open: (wire) => {
      kept.wire = wire;
      return kept;
    },
  });
  const listener = new BunWebsockets().serve({ ...serving, ...more }, (request) => {
    seen.push(request);
    return (judge ?? accept)(request);
  });
  listeners.push(listener);
  return { kept, listener, seen };
}

async function join(
  more: Partial<WebsocketServeOptions> = {},
): Promise<Served & { peer: RawWebsocket }> {
  const served = serve(more);
  const headers = { "sec-websocket-extensions": "permessage-deflate; client_max_window_bits" };
  const peer = await RawWebsocket.request(served.listener.port, handshake(headers));
  await waitUntil("the wire", () => served.kept.wire !== null);
  return { ...served, peer };
}

describe("the upgrade", () => {
  test("is decided from the request's contents", async () => {
    const { listener, seen } = serve();
    using peer = await RawWebsocket.request(
      listener.port,
      handshake({ origin: "http://a.example", cookie: "u=ann" }, "/nats?x=1"),
    );
    expect(peer.isUpgraded).toBe(true);
    const [request] = seen;
    expect([request?.method, request?.path]).toEqual(["GET", "/nats"]);
    expect(request?.remoteAddress).toBe("127.0.0.1");
    expect(request?.remotePort).toBeGreaterThan(0);
    expect(request?.header("Origin")).toBe("http://a.example");
    expect(request?.header("cookie")).toBe("u=ann");
    expect(request?.header("x-forwarded-for")).toBeNull();
  });

  test("is answered with the headers it was given", async () => {
    const { listener } = serve();
    using peer = await RawWebsocket.request(listener.port);
    expect(peer.head).toContain("sec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo=\r\n");
    expect(peer.head).toContain("x-served-by: midge\r\n");
    expect(peer.head).toContain("set-cookie: a=b\r\n");
    expect(peer.head).not.toContain("sec-websocket-extensions");
  });

  test("that is refused gets an error response and opens no connection", async () => {
    const { listener, kept } = serve({}, () => ({
      kind: "refused",
      status: 403,
      headers: { "content-type": "text/plain", "sec-websocket-version": "13" },
      body: "Forbidden\n",
    }));
    using peer = await RawWebsocket.request(listener.port);
    expect(peer.head).toStartWith("http/1.1 403 forbidden\r\n");
    expect(peer.head).toContain("sec-websocket-version: 13\r\n");
    await waitUntil("the body", () => peer.body === "Forbidden\n");
    expect(kept.wire).toBeNull();
  });

  test("may have headers as long as nats-server accepts, and gets an error for longer ones", async () => {
    const { listener, seen } = serve();
    const cookie = `a=${"x".repeat(1_000_000)}`;
    using peer = await RawWebsocket.request(listener.port, handshake({ cookie }));
    expect(peer.isUpgraded).toBe(true);
    expect(seen[0]?.header("cookie")).toBe(cookie);
    using refused = await RawWebsocket.request(
      listener.port,
      handshake({ cookie: cookie + cookie }),
    );
    expect(refused.head).toStartWith("http/1.1 431 request header fields too large\r\n");
  });

  test("response can have any text in its headers, but cannot be made to add headers", async () => {
    const headers = { "x-a": "\u65e5", "x-b": "1\r\nx-c: 2" };
    const { listener } = serve({}, () => ({ kind: "accepted", headers, open: () => new Kept() }));
    using peer = await RawWebsocket.request(listener.port);
    expect(Buffer.from(peer.head, "latin1").toString()).toContain(
      "x-a: \u65e5\r\nx-b: 1 x-c: 2\r\n",
    );
  });

  test("can arrive byte by byte, with the first message right after it", async () => {
    const { listener, kept } = serve({}, (request) => ({
      kind: "accepted",
      headers: { "x-host": request.header("host") ?? "" },
      open: () => kept,
    }));
    using peer = RawWebsocket.open(listener.port);
    for (const character of handshake().slice(1)) {
      peer.send(Buffer.from(character));
      await Bun.sleep(0);
    }
    peer.say("at once");
    await waitUntil("the message", () => kept.heard.length === 1);
    expect(peer.head).toContain("x-host: 127.0.0.1\r\n");
  });

  test("that is not HTTP is refused", async () => {
    const { listener, seen } = serve();
    const key = `sec-websocket-key: ${sampleKey}\r\n`;
    for (const text of [
      "CONNECT {}",
      "GET /",
      `GET / HTTP/1.1\r\n ${key}`,
      "GET / HTTP/1.1\r\nhost",
    ]) {
      using peer = await RawWebsocket.request(listener.port, `${text}\r\n\r\n`);
      expect(peer.head).toStartWith("http/1.1 400 bad request\r\n");
    }
    expect(seen).toEqual([]);
  });

  test("that never arrives closes the connection", async () => {
    const { listener } = serve({ requestTimeoutMillis: 20 });
    using peer = await RawWebsocket.request(listener.port, "GET / HTTP/1.1\r\n");
    expect([peer.isClosed, peer.head]).toEqual([true, ""]);
  });

  test("from an IPv4 peer on a dual-stack listener reports the IPv4 address", async () => {
    const { listener, seen } = serve({ host: "0.0.0.0" });
    expect(listener.host).toBe("0.0.0.0");
    using _peer = await RawWebsocket.request(listener.port);
    expect(seen[0]?.remoteAddress).toBe("127.0.0.1");
  });

  test("listener on a port in use fails with a code", () => {
    const { listener } = serve();
    let failure: unknown;
    try {
      serve({ port: listener.port });
    } catch (thrown) {
      failure = thrown;
    }
    expect(failure).toBeInstanceOf(NetworkError);
    expect((failure as NetworkError).message).toBe(
      `listen tcp 127.0.0.1:${listener.port}: bind: address already in use`,
    );
  });
});

describe("messages", () => {
  test("arrive in order, whether binary, text or fragmented", async () => {
    const { kept, peer } = await join();
    peer.send(
      frame(opcode.binary, "binary"),
      frame(opcode.text, "t\u00e9xt"),
      frame(opcode.binary, "in ", { isFinal: false }),
      frame(opcode.ping, "between"),
      frame(opcode.continuation, "pieces"),
    );
    await waitUntil("all of them", () => kept.heard.join("").length === 20);
    expect(kept.heard.join("")).toBe("binaryt\xc3\xa9xtin pieces");
    await waitUntil("a pong", () => peer.frames.length === 1);
    expect(peer.frames[0]).toMatchObject({ opcode: opcode.pong, isFinal: true });
    peer[Symbol.dispose]();
  });

  test("are delivered while their frame is still arriving, whatever its declared length", async () => {
    const { kept, peer } = await join();
    const rest = "x".repeat(1_000_000);
    peer.send(frame(opcode.binary, "first", { announcedLength: 8 * 2 ** 40 }));
    await waitUntil("the first part", () => kept.heard.join("") === "first");
    peer.send(Buffer.from(rest));
    await waitUntil("the next", () => kept.heard.join("").length === 5 + rest.length);
    peer[Symbol.dispose]();
  });

  test("in text frames need not be UTF-8, as in nats-server", async () => {
    const { kept, peer } = await join();
    peer.send(frame(opcode.text, Buffer.from([0xff, 0xfe])));
    await waitUntil("the text", () => kept.heard.length === 1);
    expect(kept.heard).toEqual(["\xff\xfe"]);
    peer[Symbol.dispose]();
  });

  test("can be kept by the receiver while later ones arrive", async () => {
    const { kept, peer } = await join();
    peer.say("first");
    await waitUntil("the first", () => kept.chunks.length === 1);
    peer.say("later");
    await waitUntil("the second", () => kept.chunks.length === 2);
    expect(kept.heard).toEqual(["first", "later"]);
    expect(Buffer.from(kept.chunks[0] ?? []).toString()).toBe("first");
    peer[Symbol.dispose]();
  });

  test("are sent as binary frames, and their source memory can be reused immediately", async () => {
    const { kept, peer } = await join();
    const memory = Buffer.from("PING\r\n");
    kept.open.send(memory, false);
    memory.fill(0);
    kept.open.send(new Uint8Array(70_000).fill(65), false);
    await waitUntil("both", () => peer.frames.length === 2);
    expect(peer.frames.map((one) => [one.opcode, one.isFinal, one.isCompressed])).toEqual([
      [opcode.binary, true, false],
      [opcode.binary, true, false],
    ]);
    expect(peer.text).toBe(`PING\r\n${"A".repeat(70_000)}`);
    peer[Symbol.dispose]();
  });

  test("are compressed individually when both sides enable it", async () => {
    const { kept, peer } = await join({ compresses: true });
    expect(peer.head).toContain("permessage-deflate");
    expect(peer.head).toContain("server_no_context_takeover");
    expect(peer.head).toContain("client_no_context_takeover");
    kept.open.send(Buffer.from("a".repeat(1000)), true);
    kept.open.send(Buffer.from("plain"), false);
    await waitUntil("both", () => peer.frames.length === 2);
    const [packed, plain] = peer.frames;
    expect([packed?.isCompressed, plain?.isCompressed]).toEqual([true, false]);
    // Node.js inflates all messages as one stream, which a final block would end.
    const message = Buffer.concat([packed?.body ?? Buffer.alloc(0), Uint8Array.of(0, 0, 255, 255)]);
    const options = { finishFlush: constants.Z_SYNC_FLUSH };
    const inflated = inflateRawSync(Buffer.concat([message, message]), options);
    expect(inflated.toString()).toBe("a".repeat(2000));
    peer[Symbol.dispose]();
  });

  test("that arrive compressed are read, even when fragmented and mixed with others", async () => {
    const { kept, peer } = await join({ compresses: true });
    const text = "hello hello hello ".repeat(100);
    const packed = deflateRawSync(text, { finishFlush: constants.Z_SYNC_FLUSH }).subarray(0, -4);
    peer.send(
      frame(opcode.binary, "<"),
      frame(opcode.binary, packed.subarray(0, 9), { isFinal: false, reservedBits: 0x40 }),
      frame(opcode.ping, "between"),
      frame(opcode.continuation, packed.subarray(9)),
      frame(opcode.binary, ">"),
    );
    await waitUntil("all", () => kept.heard.join("").endsWith(">"));
    expect(kept.heard.join("")).toBe(`<${text}>`);
    peer[Symbol.dispose]();
  });

  const faults: readonly (readonly [string, Buffer, string])[] = [
    ["that is invalid", Buffer.from("garbage!"), "1007"],
    ["that comes out too long", deflateRawSync(Buffer.alloc(100_001)), "1009"],
    ["that is too long itself", Buffer.alloc(100_001), "1009"],
  ];
  test.each(faults)("a compressed message %s closes the connection", async (_, packed, code) => {
    const { kept, peer } = await join({ compresses: true });
    peer.send(frame(opcode.binary, packed, { reservedBits: 0x40 }));
    expect(await peer.untilClosed()).toStartWith(code);
    expect(kept.heard).toHaveLength(1);
    expect(kept.heard[0]).toStartWith("<close: the compressed message ");
  });

  test("are buffered while the peer does not read, and the sender is notified once they are sent", async () => {
    const { kept, peer } = await join();
    peer.stopReading();
    const block = new Uint8Array(1024 * 1024).fill(66);
    let sent = 0;
    while (kept.open.bufferedBytes === 0) {
      kept.open.send(block, false);
      sent += block.length;
    }
    expect(kept.drains).toBe(0);
    peer.readAgain();
    await waitUntil("the drain", () => kept.drains > 0);
    expect(kept.open.bufferedBytes).toBe(0);
    await waitUntil("all bytes", () => peer.text.length === sent);
    peer[Symbol.dispose]();
  });

  test("do not arrive while the wire is paused", async () => {
    const { kept, peer } = await join();
    kept.open.pause();
    peer.say("one");
    const other = await join();
    other.peer.say("x");
    await waitUntil("the other's", () => other.kept.heard.length === 1);
    expect(kept.heard).toEqual([]);
    kept.open.resume();
    await waitUntil("the first", () => kept.heard.length === 1);
    peer[Symbol.dispose]();
    other.peer[Symbol.dispose]();
  });
});

describe("invalid frames close the connection with an error", () => {
  const rows: readonly (readonly [string, readonly Buffer[], string])[] = [
    ["no mask", [frame(opcode.binary, "x", { isMasked: false })], "not masked"],
    ["a reserved bit", [frame(opcode.binary, "x", { reservedBits: 0x20 })], "reserved bit"],
    [
      "compression that was not negotiated",
      [frame(opcode.binary, "x", { reservedBits: 0x40 })],
      "not negotiated",
    ],
    ["an unknown opcode", [frame(3, "x")], "unknown frame opcode"],
    ["a piece of nothing", [frame(opcode.continuation, "x")], "unexpected continuation"],
    [
      "a message inside another",
      [frame(opcode.binary, "", { isFinal: false }), frame(opcode.binary, "y")],
      "inside a fragmented message",
    ],
    ["a ping in pieces", [frame(opcode.ping, "x", { isFinal: false })], "control frame"],
    ["a ping too long", [frame(opcode.ping, "x".repeat(126))], "control frame"],
    ["a close of one byte", [frame(opcode.close, "x")], "invalid status code"],
    [
      "a close without a valid code",
      [frame(opcode.close, Buffer.from([3, 236]))],
      "invalid status code",
    ],
    [
      "a length beyond all",
      [frame(opcode.binary, "x", { announcedLength: 2 ** 62 })],
      "invalid frame length",
    ],
  ];
  test.each(rows)("%s", async (_, frames, reason) => {
    const { kept, peer } = await join();
    peer.send(...frames);
    expect(await peer.untilClosed()).toStartWith("1002");
    expect(kept.heard).toHaveLength(1);
    expect(kept.heard[0]).toStartWith("<close: ");
    expect(kept.heard[0]).toContain(reason);
  });
});

describe("a close", () => {
  test("by the peer is reported once, after its last message", async () => {
    const { kept, peer } = await join();
    peer.send(frame(opcode.binary, "bye"), frame(opcode.close, Buffer.from([3, 232])));
    expect(await peer.untilClosed()).toBe("1000 ");
    expect(kept.heard).toEqual(["bye", "<close>"]);
  });

  test("without a close frame is reported too", async () => {
    const { kept, peer } = await join();
    peer[Symbol.dispose]();
    await waitUntil("the end", () => kept.heard.length === 1);
    expect(kept.heard).toEqual(["<close>"]);
  });

  test("by this side is sent with its reason after the pending data", async () => {
    const { kept, peer } = await join();
    kept.open.send(Buffer.from("last words"), false);
    kept.open.close(1008, "Authentication Failure");
    kept.open.send(Buffer.from("too late"), false);
    expect(await peer.untilClosed()).toBe("1008 Authentication Failure");
    expect(peer.text).toBe("last words");
    expect(kept.heard).toEqual(["<close>"]);
  });

  test("may be forced", async () => {
    const { kept, peer } = await join();
    kept.open.terminate();
    expect(await peer.untilClosed()).toBeNull();
    expect(kept.heard).toEqual(["<close>"]);
    expect(kept.open.bufferedBytes).toBe(0);
  });

  test("of the listener keeps open connections until it is disposed", async () => {
    const { kept, peer, listener } = await join();
    listener.stop();
    listener.stop();
    using refused = await RawWebsocket.request(listener.port);
    expect(refused.isUpgraded).toBe(false);
    peer.say("still here");
    await waitUntil("the message", () => kept.heard.length === 1);
    listener[Symbol.dispose]();
    expect(await peer.untilClosed()).toStartWith("1001");
    expect(kept.heard).toEqual(["still here", "<close>"]);
  });
});

test("an outgoing upgrade request has a User-Agent, which web firewalls require", async () => {
  const agent = Promise.withResolvers<string | null>();
  const websockets = new BunWebsockets();
  using listener = websockets.serve(serving, (received) => {
    agent.resolve(received.header("user-agent"));
    return { kind: "refused", status: 403, headers: {}, body: "" };
  });
  const address = { host: "127.0.0.1", port: listener.port, timeoutMillis: 10_000 };
  const request = { ...serving, ...address, path: "/", isUnmasked: false };
  new BunNetwork().dial(
    address,
    (socket) => websockets.ask(socket, request, () => new Kept(), agent.reject),
    agent.reject,
  );
  expect(await agent.promise).toBe("Midge");
});

function headerIn(line: string): string | number | undefined {
  const head = new HeadReader().take(Buffer.from(`GET / HTTP/1.1\r\n${line}\r\n\r\n`));
  return typeof head === "number" ? head : head?.headers.get("x");
}

test("a header value is trimmed, however many spaces it has", () => {
  const spaces = " ".repeat(300_000);
  expect(headerIn("X: \t a b\t ")).toBe("a b");
  expect(headerIn(`X:${spaces}a${spaces}b${spaces}`)).toBe(`a${spaces}b`);
  expect(headerIn(`X:${spaces}\nb`)).toBe(400);
});
