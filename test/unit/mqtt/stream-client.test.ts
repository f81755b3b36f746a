import { expect, mock, test } from "bun:test";
import { utf8Bytes } from "../../../src/base/text.ts";
import type { InternalClient } from "../../../src/broker/internal-client.ts";
import { StreamClient } from "../../../src/mqtt/store/stream-client.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

const requests: Record<string, (streams: StreamClient, onEnd: () => void) => void> = {
  publish: (streams, onEnd) => streams.publish("a", "", "", onEnd),
  read: (streams, onEnd) => streams.read("S", "a", 1, () => undefined, onEnd),
  readLast: (streams, onEnd) => streams.readLast("S", "a", onEnd),
};

test.each(Object.entries(requests))(
  "a callback of %s that throws is not called again at the timeout",
  (_, request) => {
    const simulation = new Simulation(1);
    const { clock, timers } = simulation.machine("10.0.0.1").begin();
    // Without a receiver, the request ends at once.
    const client = {
      subscribe: () => new DisposableStack(),
      publish: () => 0,
    } as unknown as InternalClient;
    using streams = new StreamClient({
      client,
      clock,
      timers,
      apiPrefix: "$JS.API",
      id: "a",
      timeoutMillis: 100,
    });
    const onEnd = mock(() => {
      throw new Error("the callback has failed");
    });
    expect(() => request(streams, onEnd)).toThrow("the callback has failed");
    simulation.time.advance(200);
    expect(onEnd).toHaveBeenCalledTimes(1);
  },
);

test("a small reply that an outage has delayed hardly postpones the timeout of a lost request", () => {
  const { time } = new Simulation(1);
  const subscribe = mock(
    (_subject: string, _receiver: { deliver(reply: object): void }) => new DisposableStack(),
  );
  const publish = mock((_subject: string, _body: string, _options: { reply: string }) => 1);
  const client = { subscribe, publish } as unknown as InternalClient;
  using streams = new StreamClient({
    client,
    clock: time,
    timers: time,
    apiPrefix: "$JS.API",
    id: "a",
    timeoutMillis: 1000,
  });
  const onEnd = mock();
  streams.publish("a", "delayed", "", () => undefined);
  time.advance(30_000);
  streams.publish("a", "lost", "", onEnd);
  subscribe.mock.lastCall?.[1].deliver({
    subject: publish.mock.calls[0]?.[2].reply,
    body: new Uint8Array(40),
  });
  time.advance(1900);
  expect(onEnd).not.toHaveBeenCalled();
  time.advance(200);
  expect(onEnd.mock.calls).toEqual([[{ kind: "none" }]]);
});

const stored = (sequence: number, previous: number, pending: number): string =>
  `\r\nNats-Sequence: ${sequence}\r\nNats-Last-Sequence: ${previous}\r\nNats-Num-Pending: ${pending}`;
const ended = (previous: number): string =>
  ` 204 EOB\r\nNats-Last-Sequence: ${previous}\r\nNats-Num-Pending: 0`;

test.each([
  ["all listed messages", [stored(3, 0, 1), stored(8, 3, 0), ended(8)], "complete", 1],
  ["no match", [" 404 No Results"], "complete", 1],
  ["a replaced message", [stored(3, 0, 2), stored(8, 3, 0), ended(8)], "more", 1],
  ["a replaced last message", [stored(3, 0, 1), ended(3)], "more", 1],
  ["only replaced messages", [ended(0)], "more", 1],
  ["a lost reply", [stored(3, 0, 2), stored(8, 5, 0)], "failed", 1],
  ["too many matches", [" 413 Too Many Results", stored(3, 0, 0), ended(3)], "complete", 2],
])("a read of the last messages knows whether it is complete after %s", (_, heads, end, sent) => {
  const { time } = new Simulation(1);
  const subscribe = mock(
    (_subject: string, _receiver: { deliver(reply: object): void }) => new DisposableStack(),
  );
  const publish = mock((_subject: string, _body: string, _options: { reply: string }) => 1);
  using streams = new StreamClient({
    client: { subscribe, publish } as unknown as InternalClient,
    clock: time,
    timers: time,
    apiPrefix: "$JS.API",
    id: "a",
    timeoutMillis: 1000,
  });
  const onEnd = mock();
  streams.readLasts("S", "a.*", () => undefined, onEnd);
  for (const head of heads) {
    subscribe.mock.lastCall?.[1].deliver({
      subject: publish.mock.lastCall?.[2].reply,
      headers: utf8Bytes(`NATS/1.0${head}\r\n\r\n`),
      body: new Uint8Array(0),
    });
  }
  expect(onEnd.mock.calls).toEqual([[end]]);
  expect(publish).toHaveBeenCalledTimes(sent);
});
