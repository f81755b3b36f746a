import { expect, test } from "bun:test";
import { type FrameHandlers, FrameReader } from "../../../../src/host/network/websocket-frames.ts";
import { frame, opcode } from "../../../support/raw-websocket.ts";

class Gathered implements FrameHandlers {
  readonly parts: Uint8Array[] = [];
  readonly told: string[] = [];

  message(bytes: Uint8Array): void {
    this.parts.push(bytes);
  }

  ping(body: Uint8Array): void {
    this.told.push(`ping ${Buffer.from(body)}`);
  }

  leave(body: Uint8Array): void {
    this.told.push(`leave ${Buffer.from(body).toString("hex")}`);
  }

  error(code: number, reason: string): void {
    this.told.push(`${code} ${reason}`);
  }
}

/** The same numbers below `bound` for the same seed. */
function numbers(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) & 0x7fffffff;
    return (state >>> 8) % bound;
  };
}

test("frame payloads arrive intact, however frames and chunks are split", () => {
  const lengths = [0, 1, 3, 63, 64, 65, 125, 126, 1024, 1025, 70_000];
  for (let seed = 1; seed <= 60; seed++) {
    const below = numbers(seed);
    const gathered = new Gathered();
    const reader = new FrameReader(gathered, null);
    const bodies: Buffer[] = [];
    const frames: Buffer[] = [];
    let isInMessage = false;
    for (let count = 0; count < 20; count++) {
      const body = Buffer.alloc(lengths[below(lengths.length)] ?? 0).map(() => below(256));
      const isFinal = below(3) > 0;
      frames.push(frame(isInMessage ? opcode.continuation : opcode.binary, body, { isFinal }));
      bodies.push(Buffer.from(body));
      isInMessage = !isFinal;
      if (below(4) === 0) {
        frames.push(frame(opcode.ping, "in between"));
      }
    }
    const all = Buffer.concat(frames);
    for (let at = 0; at < all.length;) {
      const size = 1 + below(below(2) === 0 ? 20 : 50_000);
      reader.take(new Uint8Array(all.subarray(at, at + size)));
      at += size;
    }
    expect(Buffer.compare(Buffer.concat(gathered.parts), Buffer.concat(bodies)), `${seed}`).toBe(0);
    expect(gathered.told.every((text) => text === "ping in between")).toBe(true);
    expect(gathered.told).toHaveLength(frames.length - bodies.length);
  }
});

test("short messages in one chunk are delivered together", () => {
  const gathered = new Gathered();
  const frames = Array.from({ length: 100 }, (_, at) =>
    frame(opcode.binary, `PUB a.${at} 0\r\n\r\n`),
  );
  new FrameReader(gathered, null).take(new Uint8Array(Buffer.concat(frames)));
  expect(gathered.parts).toHaveLength(1);
  expect(Buffer.from(gathered.parts[0] ?? []).toString()).toEndWith(
    "PUB a.98 0\r\n\r\nPUB a.99 0\r\n\r\n",
  );
});

test("long messages in one chunk are delivered together", () => {
  const gathered = new Gathered();
  const bodies = [20_000, 5, 70_000].map((length, at) => Buffer.alloc(length, `body ${at}`));
  const frames = bodies.map((body) => frame(opcode.binary, body));
  new FrameReader(gathered, null).take(new Uint8Array(Buffer.concat(frames)));
  expect(gathered.parts).toEqual([new Uint8Array(Buffer.concat(bodies))]);
});

test("everything before a close frame or an error is read, and nothing after it", () => {
  for (const [last, told] of [
    [frame(opcode.close, Buffer.from([3, 232])), "leave 03e8"],
    [frame(3, "x"), "1002 unknown frame opcode"],
  ] as const) {
    const gathered = new Gathered();
    const reader = new FrameReader(gathered, null);
    const chunk = Buffer.concat([frame(opcode.binary, "before"), last, frame(opcode.binary, "x")]);
    reader.take(new Uint8Array(chunk));
    reader.take(new Uint8Array(frame(opcode.ping, "y")));
    expect(Buffer.concat(gathered.parts).toString()).toBe("before");
    expect(gathered.told).toEqual([told]);
  }
});
