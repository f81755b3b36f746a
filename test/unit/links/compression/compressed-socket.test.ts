import { describe, expect, test } from "bun:test";
import { Scheduler } from "../../../../src/base/scheduler.ts";
import { S2ChunkReader } from "../../../../src/formats/s2-stream.ts";
import { CompressedSocket } from "../../../../src/links/compression/compressed-socket.ts";
import type { Socket, SocketHandlers } from "../../../../src/ports/network.ts";
import type { Timers } from "../../../../src/ports/timers.ts";
import { s2 } from "../../../support/compression.ts";
import { FakeSocket } from "../../broker/broker-rig.ts";

const identifier = Buffer.from("\xff\x06\0\0S2sTwO", "latin1");

function packed(text: string): Uint8Array {
  const bytes = Buffer.from(text, "latin1");
  return s2.encodeChunk(bytes, 0, bytes.length, true).slice();
}

/** Decompresses the output, whose first `plain` bytes are not compressed. */
function unpacked(written: Uint8Array, plain = 0): string {
  const reader = new S2ChunkReader(s2);
  reader.push(written.subarray(plain));
  let text = Buffer.from(written.subarray(0, plain)).toString("latin1");
  for (let part = reader.next(); part !== null; part = reader.next()) {
    text += Buffer.from(part).toString("latin1");
  }
  return text;
}

class Rig implements SocketHandlers {
  readonly inner: FakeSocket = new FakeSocket();
  readonly heard: string[] = [];
  readonly socket: CompressedSocket;
  /** The actions deferred to a later turn. */
  readonly later: (() => void)[] = [];
  onData: (socket: Socket) => void = () => undefined;

  constructor(plainBytes = 0) {
    const timers: Timers = {
      scheduler: new Scheduler(
        { monotonicMillis: () => 0 },
        { endOfTurn: (run) => this.later.push(run) },
      ),
      after: () => new DisposableStack(),
      every: () => ({ [Symbol.dispose]: (): void => undefined }),
      endOfTurn: () => undefined,
    };
    this.socket = new CompressedSocket({ s2, timers }, this.inner, this, plainBytes);
  }

  say(text: string): number {
    return this.socket.write(Buffer.from(`<${text}>`, "latin1"), 1, text.length);
  }

  come(...bytes: Uint8Array[]): void {
    this.inner.handlers?.data(Buffer.concat(bytes));
  }

  data(chunk: Uint8Array): void {
    this.heard.push(Buffer.from(chunk).toString("latin1"));
    this.onData(this.socket);
  }

  drain(): void {
    this.heard.push("<drain>");
  }

  close(error?: Error): void {
    this.heard.push(error === undefined ? "<close>" : `<close: ${error.message}>`);
  }
}

describe("a compressed socket", () => {
  for (const compresses of [false, true]) {
    test(`writes a stream that decodes to the original bytes (compresses: ${compresses})`, () => {
      const rig = new Rig();
      rig.socket.compresses = compresses;
      const long = "PING\r\nRMSG A orders 2\r\nok\r\n".repeat(20_000);
      expect(rig.say("one")).toBe(3);
      expect(rig.say(long)).toBe(long.length);
      const written = rig.inner.takeBytes();
      expect(unpacked(written) === `one${long}`).toBe(true);
      expect(written.length < long.length).toBe(compresses);
    });
  }

  test("sends data written before compression started uncompressed", () => {
    const rig = new Rig(4);
    expect(rig.say("INFO")).toBe(4);
    expect(Buffer.from(rig.inner.takeBytes()).toString()).toBe("INFO");
  });

  test("can start compressing in the middle of a write", () => {
    const rig = new Rig(4);
    expect(rig.say("INFOrest")).toBe(8);
    expect(unpacked(rig.inner.takeBytes(), 4)).toBe("INFOrest");
  });

  test("buffers at most one chunk that the socket did not accept", () => {
    const rig = new Rig();
    rig.inner.room = 15;
    expect(rig.say("second")).toBe(6);
    expect(rig.say("third")).toBe(0);
    // Another connection uses the same memory meanwhile.
    packed("something else");
    rig.inner.makeRoom(1000);
    expect(rig.heard).toEqual(["<drain>"]);
    expect(rig.say("third")).toBe(5);
    expect(unpacked(rig.inner.takeBytes())).toBe("secondthird");
  });

  test("shuts down only after buffered data is sent", () => {
    const rig = new Rig();
    rig.inner.room = 12;
    expect(rig.say("last words")).toBe(10);
    rig.socket.shutdown("over");
    expect(rig.inner.isShutDown).toBe(false);
    expect(rig.say("more")).toBe(-1);
    rig.inner.makeRoom(1000);
    expect(rig.inner.isShutDown).toBe(true);
    expect(unpacked(rig.inner.takeBytes())).toBe("last words");
  });

  test("passes on received data, except while it is paused", () => {
    const rig = new Rig();
    rig.onData = (socket) => socket.pause();
    rig.come(identifier, packed("one"), packed("two"), packed("three"));
    expect(rig.heard).toEqual(["one"]);
    expect(rig.inner.isPaused).toBe(true);
    rig.socket.resume();
    expect(rig.heard).toEqual(["one", "two"]);
    rig.onData = (): void => undefined;
    rig.inner.hangUp();
    expect(rig.heard).toEqual(["one", "two"]);
    rig.socket.resume();
    expect(rig.heard).toEqual(["one", "two", "three", "<close>"]);
  });

  test("does not let highly compressed input monopolize a turn", () => {
    const rig = new Rig();
    const megabytes = packed("x".repeat(3 * 1024 * 1024));
    expect(megabytes.length).toBeLessThan(100);
    rig.come(identifier, megabytes, megabytes, megabytes);
    expect(rig.heard.length).toBe(2);
    expect(rig.inner.isPaused).toBe(true);
    rig.later.shift()?.();
    expect(rig.heard.length).toBe(3);
    expect(rig.inner.isPaused).toBe(false);
  });

  test("closes on input that is not an S2 stream", () => {
    const rig = new Rig();
    rig.come(identifier, packed("one"), Buffer.from("PING\r\n"));
    expect(rig.heard).toEqual(["one", "<close: s2: corrupt input>"]);
    expect(rig.inner.isEnded).toBe(true);
  });

  test("reports its close once, even when it is closed with data buffered", () => {
    const rig = new Rig();
    rig.socket.pause();
    rig.come(identifier, packed("unheard"));
    rig.inner.hangUp(new Error("broken"));
    expect(rig.heard).toEqual([]);
    rig.socket.end();
    rig.socket.terminate();
    expect(rig.heard).toEqual(["<close: broken>"]);
  });
});
