// The timers of a replicated stream decide on the entries that it has proposed, although those are
// not applied yet.

import { expect, test } from "bun:test";
import { goTime } from "../../../../../src/formats/go-time.ts";
import type { StreamConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import { endFollowing } from "../../../../support/jetstream/replica-gate.ts";
import { type Headers, TestListener } from "../../stream/stream-rig.ts";
import { ManualCommitRig } from "../manual-commit-rig.ts";

const second = 1_000_000_000n;
const cancels: Headers = { "Nats-Schedule-Next": "purge", "Nats-Scheduler": "s.timer" };

class TimerRig extends ManualCommitRig {
  constructor(config: Partial<StreamConfig> = { allowSchedules: true }) {
    super({ allowRollup: true, allowMessageTtl: true, ...config });
  }

  in(millis: number, target = "s.fired"): Headers {
    const nanos = this.time.wallNanos() + BigInt(millis) * 1_000_000n;
    return { "Nats-Schedule": `@at ${goTime(nanos)}`, "Nats-Schedule-Target": target };
  }

  put(subject: string, body: string, headers: Headers = {}): void {
    this.send(subject, body, headers);
    this.commit();
  }

  /** Lets the time pass without a commit, and then commits. */
  stall(millis: number): void {
    this.time.advance(millis);
    this.commit();
  }

  /** Loses the entries in flight, and leads again. */
  reelect(): void {
    // The rig's replica has already applied them.
    endFollowing(this.stream);
    this.log.append = (entry): number => this.entries.push(entry);
    this.committer.abandon();
    this.stream.stop();
    this.stream.start();
  }

  get contents(): readonly string[] {
    return this.stored().map(
      ({ subject, body, headers }) => `${subject} ${headers["Nats-Marker-Reason"] ?? body}`,
    );
  }
}

test("a schedule that is being postponed fires only at its new time", () => {
  const rig = new TimerRig();
  rig.put("s.timer", "old", rig.in(1000));
  rig.send("s.timer", "new", rig.in(3000));
  rig.stall(2000);
  expect(rig.contents).toEqual(["s.timer new"]);
  rig.stall(1001);
  expect(rig.contents).toEqual(["s.fired new"]);
});

test.each<[string, (rig: TimerRig) => unknown, string[]]>([
  ["cancelled", (rig) => rig.send("s.other", "off", cancels), ["s.other off"]],
  ["overwritten", (rig) => rig.send("s.timer", "off"), ["s.timer old", "s.timer off"]],
  ["deleted", (rig) => rig.stream.removeMessage(1, false, () => {}), []],
  ["purged", (rig) => rig.stream.purge({ filter: "", sequence: 0, keep: 0 }, () => {}), []],
])("a schedule that is being %s does not fire", (_how, change, contents) => {
  const rig = new TimerRig();
  rig.put("s.timer", "old", rig.in(1000));
  change(rig);
  rig.stall(2000);
  rig.stall(10_000);
  expect(rig.contents).toEqual(contents);
  expect(rig.stream.schedules?.times.size).toBe(0);
});

test("a schedule does not fire while another one is firing onto its subject", () => {
  const rig = new TimerRig();
  rig.put("s.other", "off", rig.in(999, "s.timer"));
  rig.put("s.timer", "old", rig.in(1000));
  rig.stall(2000);
  rig.stall(10_000);
  expect(rig.contents).toEqual(["s.timer old", "s.timer off"]);
});

test.each(["@at 2001-01-01T00:00:00Z", "@every 30s"])(
  "a firing of %s is not repeated however long its commit takes",
  (text) => {
    const rig = new TimerRig();
    rig.put("s.timer", "job", { "Nats-Schedule": text, "Nats-Schedule-Target": "s.fired" });
    rig.stall(50_000);
    expect(rig.contents.filter((one) => one === "s.fired job")).toHaveLength(1);
  },
);

test("a repeating schedule continues after a slow commit", () => {
  const rig = new TimerRig();
  rig.put("s.timer", "job", { "Nats-Schedule": "@every 10s", "Nats-Schedule-Target": "s.fired" });
  rig.stall(19_000);
  rig.stall(1001);
  expect(rig.contents).toEqual(["s.timer job", "s.fired job", "s.fired job"]);
});

test("a schedule copies the message that is in flight on its source subject", () => {
  const rig = new TimerRig();
  rig.put("s.source", "old");
  rig.put("s.timer", "own", { ...rig.in(1000), "Nats-Schedule-Source": "s.source" });
  rig.send("s.source", "new", { "Nats-Rollup": "sub", "X-Own": "1" });
  rig.stall(2000);
  expect(rig.stored().at(-1)).toMatchObject({ body: "new", headers: { "X-Own": "1" } });
  expect(rig.contents).toEqual(["s.source new", "s.fired new"]);
});

test.each([
  ["firing", false],
  ["cancellation", true],
])("a schedule fires at once when its leader returns without the %s", (_what, isCancelled) => {
  const rig = new TimerRig();
  rig.put("s.timer", "old", rig.in(1000));
  if (isCancelled) {
    rig.send("s.other", "off", cancels);
  }
  rig.time.advance(2000);
  rig.reelect();
  rig.stall(2);
  expect(rig.contents).toEqual(["s.fired old"]);
});

test("the deletion of a schedule fails if its firing is in flight", () => {
  const rig = new TimerRig();
  rig.put("s.timer", "old", rig.in(1000));
  rig.time.advance(1001);
  const errors: unknown[] = [];
  rig.stream.removeMessage(1, false, (error) => errors.push(error?.description));
  rig.time.turn();
  expect(errors).toEqual([]);
  rig.commit();
  expect(errors).toEqual(["no message found"]);
  expect(rig.contents).toEqual(["s.fired old"]);
});

test.each<[string, Partial<StreamConfig>, Headers]>([
  ["max_age", { maxAgeNanos: 5n * second }, {}],
  ["their TTL", {}, { "Nats-TTL": "5" }],
])("messages of one subject that reach %s together leave one marker", (_why, config, headers) => {
  const rig = new TimerRig({ ...config, subjectDeleteMarkerTtlNanos: 2n * second });
  for (const body of ["one", "two", "three"]) {
    rig.put("s.key", body, headers);
  }
  rig.stall(5100);
  expect(rig.contents).toEqual(["s.key MaxAge"]);
});

test("a key that is being renewed gets no marker", () => {
  const rig = new TimerRig({ subjectDeleteMarkerTtlNanos: second });
  rig.put("s.key", "old", { "Nats-TTL": "1" });
  rig.send("s.key", "new", { "Nats-TTL": "60" });
  rig.stall(2000);
  expect(rig.contents).toEqual(["s.key new"]);
});

test("a message that is being deleted is not offered for a dead letter", () => {
  const rig = new TimerRig({ maxAgeNanos: second });
  const listener = new TestListener();
  const offered: number[] = [];
  rig.stream.listen(listener);
  rig.stream.protectedMessages.keep(listener, { protects: (one) => offered.push(one) > 0 });
  rig.put("s.job", "deleted");
  rig.put("s.job", "expired");
  rig.stream.removeMessage(1, false, () => {});
  rig.time.advance(1100);
  expect(new Set(offered)).toEqual(new Set([2]));
  expect(rig.stream.limitRemovals.limitOf(1)).toBeNull();
  rig.commit();
});

test.each([
  ["raises max_age", 60n, ["s.key kept"]],
  ["keeps max_age", 1n, []],
])("expiry follows an update in flight that %s", (_what, seconds, contents) => {
  const rig = new TimerRig({ maxAgeNanos: second });
  rig.put("s.key", "kept");
  let isDone = false;
  rig.stream.update({ ...rig.stream.config, maxAgeNanos: seconds * second }, () => {
    isDone = true;
  });
  rig.stall(2000);
  expect(isDone).toBe(true);
  expect(rig.contents).toEqual(contents);
});

test("expiry resumes when its leader returns without the update", () => {
  const rig = new TimerRig({ maxAgeNanos: second });
  rig.put("s.key", "expired");
  rig.stream.update({ ...rig.stream.config, maxAgeNanos: 60n * second });
  rig.reelect();
  rig.stall(1100);
  expect(rig.contents).toEqual([]);
});

test("a range of expired messages is proposed once, however long its commit takes", () => {
  const rig = new TimerRig({});
  rig.put("s.a", "", { "Nats-TTL": "1s" });
  rig.put("s.b", "", { "Nats-TTL": "1s" });
  rig.time.advance(1100);
  rig.send("s.c", "kept", { "Nats-Msg-Id": "1" });
  const { proposed } = rig.committer;
  rig.time.advance(200_000);
  expect(rig.committer.proposed).toBe(proposed);
  rig.commit();
  expect(rig.contents).toEqual(["s.c kept"]);
});
