import { expect, test } from "bun:test";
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
