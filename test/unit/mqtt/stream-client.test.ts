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
    const { timers } = simulation.machine("10.0.0.1").begin();
    // Without a receiver, the request ends at once.
    const client = {
      subscribe: () => new DisposableStack(),
      publish: () => 0,
    } as unknown as InternalClient;
    using streams = new StreamClient({
      client,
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
