import { expect, mock, test } from "bun:test";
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
