import { expect, test } from "bun:test";
import { FrameReader } from "../../../../src/host/network/websocket-frames.ts";
import { WebsocketWire } from "../../../../src/host/network/websocket-wire.ts";
import { FakeSocket } from "../../broker/broker-rig.ts";

/** An unmasked, compressed binary frame with one byte. */
const frame = (byte: number): readonly number[] => [0xc2, 1, byte];

test("a paused wire inflates no further message, and delivers the rest before it reports a close", async () => {
  const inflated: number[] = [];
  const packing = {
    longestBytes: () => 100,
    deflate: (bytes: Uint8Array) => bytes,
    inflate: ([part]: readonly Uint8Array[]) => {
      inflated.push(part?.[0] ?? 0);
      return part ?? null;
    },
  };
  const wire = new WebsocketWire(new FakeSocket(), packing, { masks: false, wantsMasks: false });
  const events: (number | undefined | "close")[] = [];
  let next = Promise.withResolvers<void>();
  wire.open(new Uint8Array(0), () => ({
    message: ([byte]) => {
      events.push(byte);
      wire.pause();
      next.resolve();
    },
    drain: () => undefined,
    close: () => void events.push("close"),
  }));
  wire.data(new Uint8Array([...frame(1), ...frame(2)]));
  wire.data(new Uint8Array(frame(3)));
  wire.closed(undefined);
  for (const expected of [[1], [1, 2]]) {
    expect([inflated, events]).toEqual([expected, expected]);
    next = Promise.withResolvers();
    wire.resume();
    await next.promise;
  }
  expect(events).toEqual([1, 2, 3, "close"]);
});

test.each([false, true])("the frames of one send share a socket write (masked: %p)", (masks) => {
  for (const [length, maxFrame] of [
    [0, 4096],
    [125, 4096],
    [65_536, 4096],
    [10_000, 126],
    [200_000, 65_536],
  ] as const) {
    const writes: Uint8Array[] = [];
    const socket = new FakeSocket();
    socket.write = (bytes, offset, count): number => {
      writes.push(bytes.slice(offset, offset + count));
      return count;
    };
    const payload = Uint8Array.from({ length }, (_, at) => at * 7);
    new WebsocketWire(socket, null, { masks, wantsMasks: false }).send(payload, false, maxFrame);
    expect(writes).toHaveLength(1);
    const written = writes[0] ?? new Uint8Array(0);
    const received: Uint8Array[] = [];
    const fail = (): never => expect.unreachable();
    const handlers = {
      message: received.push.bind(received),
      ping: fail,
      leave: fail,
      error: fail,
    };
    const headBytes = (size: number): number =>
      (size < 126 ? 2 : size < 65_536 ? 4 : 10) + (masks ? 4 : 0);
    const [whole, rest] = [Math.floor(length / maxFrame), length % maxFrame];
    const lastHead = rest > 0 || whole === 0 ? headBytes(rest) : 0;
    expect(written.length).toBe(length + whole * headBytes(maxFrame) + lastHead);
    new FrameReader(handlers, null, masks).take(written);
    expect(Buffer.concat(received).equals(payload)).toBe(true);
  }
});
