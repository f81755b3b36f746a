// Tests streams and consumers while the wall clock jumps forwards and backwards. Nothing may expire
// early or never, and timeouts based on elapsed time must be unaffected.

import { describe, expect, test } from "bun:test";
import { ConsumerRig, type Received, seconds } from "../unit/jetstream/consumer/consumer-rig.ts";
import { StreamRig } from "../unit/jetstream/stream/stream-rig.ts";

const hour = 3_600_000;
const year = 8760 * hour;
const jumps = [year, -year, 24 * hour, hour, 1500, -1500, -hour, -24 * hour] as const;

function fetched(rig: ConsumerRig, name: string, count: number): readonly Received[] {
  const inbox = rig.inbox(name);
  rig.pull(inbox, { batch: count, no_wait: true });
  return inbox.take().filter(({ status }) => status === "");
}

describe.each(jumps)("a clock that jumps by %d ms", (jump) => {
  test("neither hastens nor delays a redelivery", () => {
    const rig = new ConsumerRig({ ackWaitNanos: seconds(30) }).start().store(2);
    const [first] = fetched(rig, "one", 2);
    rig.time.advance(10_000);
    rig.time.setWall(jump);
    rig.time.advance(19_000);
    rig.ack(first);
    expect(fetched(rig, "two", 2)).toEqual([]);
    rig.time.advance(1200);
    expect(fetched(rig, "three", 2)).toMatchObject([{ stream: 2, deliveries: 2 }]);
  });

  test("causes one redelivery after a restart, either at once or after the full ack_wait", () => {
    const rig = new ConsumerRig({ ackWaitNanos: seconds(30) }).start().store(1);
    fetched(rig, "one", 1);
    rig.time.advance(10_000);
    rig.time.setWall(jump);
    rig.crash();
    rig.time.advance(30_100);
    expect(fetched(rig, "two", 2)).toMatchObject([{ stream: 1, deliveries: 2 }]);
    expect(fetched(rig, "three", 2)).toEqual([]);
  });

  describe.each([
    ["max_age", { maxAgeNanos: seconds(60) }, {}],
    ["max_age with TTLs allowed", { maxAgeNanos: seconds(60), allowMessageTtl: true }, {}],
    ["a TTL", { allowMessageTtl: true }, { "Nats-TTL": "60s" }],
  ])("under %s", (_, config, headers) => {
    test.each([
      ["stays", 0],
      ["is undone", -jump],
    ])("and %s, expires each message after its time", (_name, second) => {
      const rig = new StreamRig(config);
      for (const step of [jump, second, 0]) {
        rig.publish("s.a", "", headers);
        rig.time.advance(4900);
        rig.time.setWall(step);
        rig.time.advance(100);
        rig.publish("s.a", "", headers);
        rig.time.advance(5000);
      }
      // The messages were stored 30, 25, 20, 15, 10 and 5 seconds ago.
      rig.time.advance(29_000);
      for (let first = 1; first <= 6; first++) {
        expect(rig.sequences).toEqual(expect.arrayContaining([1, 2, 3, 4, 5, 6].slice(first - 1)));
        // A timestamp that is now in the future counts from the jump, which is up to 10 seconds
        // after it.
        expect(rig.sequences).not.toContain(first - 3);
        rig.time.advance(5000);
      }
      expect(rig.sequences).toEqual([]);
    });

    test("while the server is down, and is corrected, counts as downtime until then", () => {
      const rig = new StreamRig(config);
      rig.publish("s.a", "", headers);
      rig.stream.stop();
      rig.time.setWall(jump);
      rig.open(config);
      rig.time.advance(10_000);
      rig.publish("s.a", "", headers);
      rig.time.setWall(-jump);
      rig.time.advance(100);
      rig.publish("s.a", "", headers);
      rig.time.advance(45_000);
      expect(rig.sequences).toEqual(jump >= hour ? [2, 3] : [1, 2, 3]);
      rig.time.advance(16_000);
      expect(rig.sequences).toEqual([]);
    });
  });

  test("stamps messages with the corrected time afterwards", () => {
    const rig = new StreamRig();
    for (const step of [jump, -jump]) {
      rig.time.setWall(step);
      rig.time.advance(100);
      const now = rig.time.wallMillis();
      rig.publish("s.a");
      expect(Math.floor(rig.store.state.lastTimeMicros / 1000)).toBe(now);
    }
  });

  test("detects duplicates for the duplicate window, and no longer", () => {
    const rig = new StreamRig({ duplicateWindowNanos: seconds(60) });
    const ids = ["before", "during", "after"].map((id) => ({ "Nats-Msg-Id": id }));
    for (const [at, id] of ids.entries()) {
      rig.publish("s.a", "", id);
      rig.time.advance(1000);
      rig.time.setWall([jump, -jump][at] ?? 0);
      rig.time.advance(1000);
      expect(rig.publish("s.a", "", ids[0])).toContain('"duplicate": true');
    }
    rig.time.advance(50_000);
    for (const id of ids) {
      expect(rig.publish("s.a", "", id)).toContain('"duplicate": true');
    }
    rig.time.advance(20_000);
    expect(rig.stream.ids.duplicates.size).toBe(0);
    for (const id of ids) {
      expect(rig.publish("s.a", "", id)).not.toContain("duplicate");
    }
  });
});

describe.each([31_000, 960_000, year])("after a downtime of %d ms", (millis) => {
  test.each([
    ["max_age", { maxAgeNanos: seconds(30) }, {}],
    ["its TTL", { allowMessageTtl: true }, { "Nats-TTL": "30s" }],
  ])("a message beyond %s is removed at the start", (_, config, headers) => {
    const rig = new StreamRig(config);
    rig.publish("s.a", "", headers);
    rig.stream.stop();
    rig.time.setWall(millis);
    rig.open(config);
    expect(rig.sequences).toEqual([]);
  });
});
