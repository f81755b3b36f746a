// Tests the rule for the last common message, the sample of a history, and the search that connects
// them, against origins that are plain lists.

import { expect, test } from "bun:test";
import { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import {
  HistorySearch,
  type SearchedOrigin,
  type SearchStep,
} from "../../../../../src/jetstream/stream/source/history-search.ts";
import {
  type Evidence,
  lastCommon,
} from "../../../../../src/jetstream/stream/source/last-common.ts";
import {
  type MessageStamp,
  maxSamples,
  OriginHistory,
} from "../../../../../src/jetstream/stream/source/origin-history.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { seeds } from "../../../../support/seeds.ts";

const [start, later, step] = [1.7e15, 1.8e15, 10_000_000];

function stamps(first: number, count: number, firstMicros: number): MessageStamp[] {
  return Array.from({ length: count }, (_, at) => ({
    sequence: first + at,
    timeMicros: firstMicros + at * step,
  }));
}

function historyOf(messages: readonly MessageStamp[]): OriginHistory {
  const history = new OriginHistory();
  for (const { sequence, timeMicros } of messages) {
    history.add(sequence, timeMicros);
  }
  return new OriginHistory(history.encode());
}

/** The copy has the identity "old". The result is "read" if the search waits for more messages. */
function search(
  copied: readonly MessageStamp[],
  messages: readonly MessageStamp[],
  settings: Partial<SearchedOrigin> = {},
  history = historyOf(copied),
) {
  const origin: SearchedOrigin = {
    identity: "new",
    change: "proven",
    isDurable: false,
    nowMicros: later,
    ...settings,
  };
  const compare = history.compare.bind(history);
  const sequence = copied.at(-1)?.sequence ?? 0;
  const candidate = {
    sequence,
    identity: "old",
    isSameName: true,
    filter: SubjectFilter.all,
    history,
    compare,
  };
  const running = new HistorySearch([candidate], origin);
  let result: SearchStep =
    origin.change === "proven" ? "read" : running.verify(history.sequenceFromEnd(0));
  let [at, steps] = [0, 0];
  for (; result !== "done" && result !== "changed" && steps < 3 * messages.length + 50; steps++) {
    if (result === "read") {
      const message = messages[at++];
      result = message ? running.delivered({ ...message, subject: "s" }) : running.idle(false);
    } else {
      const from: number = result;
      at = messages.findLastIndex((one) => one.sequence < from) + 1;
      result = running.opened(messages.length - at);
    }
  }
  return { result, steps, ...running.agreements[0] };
}

test.each<[string, Partial<Evidence>, number]>([
  ["an unchanged origin needs no evidence", { origin: "unchanged", same: 0 }, 9],
  ["plausible messages after a common one are common", {}, 7],
  ["plausible times alone are no evidence", { same: 0 }, 0],
  ["an old clock leaves only exact matches", { hasOldClock: true }, 5],
  ["a reset origin may have had an old clock", { origin: "reset" }, 5],
  ["a reset does not fit into a short window", { origin: "reset", windowMicros: 1000 }, 7],
])("%s", (_name, changes, expected) => {
  const found = { last: 9, same: 5, plausible: 7, windowMicros: step, hasOldClock: false };
  expect(lastCommon({ origin: "other", ...found, ...changes })).toBe(expected);
});

test("a sample is bounded, and contradicts no copied message even if the clock stepped back", () => {
  const copied = [
    ...stamps(1, 3000, later),
    ...stamps(3001, 10, start),
    ...stamps(3011, 3000, later),
  ];
  const history = historyOf(copied);
  const found = copied.map(({ sequence, timeMicros }) => history.compare(sequence, timeMicros));
  expect(new Set(found)).toEqual(new Set(["same", "plausible"] as const));
  expect(found.filter((one) => one === "same").length).toBeLessThanOrEqual(maxSamples);
  expect([found[0], ...found.slice(-8)]).toEqual(Array(9).fill("same"));
});

test.each(["?", "1,1 -1,1", "1,zzzzzzzzzzzzzzz", "1,,"])(
  "the malformed sample %p is empty",
  (text) => {
    expect(new OriginHistory(text).compare(1, 1)).toBe("unknown");
  },
);

test("the end of an old backup of a long stream is found in few steps", () => {
  const copied = stamps(1, 100_000, start);
  const found = search(copied, [...copied.slice(0, 41_234), ...stamps(41_235, 70_000, later)]);
  expect(found).toMatchObject({ settled: 41_234, mayRepeat: false });
  expect(found.steps).toBeLessThan(80);
});

test("a shorter origin without a new message is awaited", () => {
  const copied = stamps(1, 1000, start);
  expect(search(copied, copied.slice(0, 333)).result).toBe("read");
});

test("old messages that the copy never got do not end the common history", () => {
  const all = stamps(1, 30, start);
  expect(search([...all.slice(10, 15), ...all.slice(20)], all).settled).toBe(30);
});

test("a position is verified by reading, also if its message was deleted", () => {
  const trusted = { identity: "old", change: "none" } as const;
  const copied = stamps(1, 1000, start);
  const reset = [...copied.slice(0, 500), ...stamps(501, 600, later)];
  expect(search(copied, copied, trusted)).toMatchObject({ settled: 1000, steps: 2 });
  expect(search(copied, stamps(1, 1100, start).toSpliced(999, 1), trusted).settled).toBe(1000);
  for (const messages of [reset, reset.slice(0, 502), reset.toSpliced(999, 1)]) {
    expect(search(copied, messages, trusted).result).toBe("changed");
  }
  // The position of an earlier release gains the samples that a later restore needs.
  const { history } = search(copied, copied, trusted, new OriginHistory());
  expect(search(copied, reset, {}, history)).toMatchObject({ settled: 500, mayRepeat: false });
});

test("a reset is noticed although the messages before the position were all replaced", () => {
  const trusted = { identity: "old", change: "none" } as const;
  const copied = stamps(1, 1000, start);
  const [old, newest] = [copied.slice(0, 500), stamps(1100, 1, later + step)];
  expect(search(copied, [...old, ...stamps(501, 1, later), ...newest], trusted).result).toBe(
    "changed",
  );
  // A bucket, a short retention, a work queue and a poor link, none of which was reset.
  for (const [messages, settings, maxSteps] of [
    [[...old, ...newest], {}, 60],
    [newest, {}, 6],
    [newest, { isDurable: true }, 1],
    [[...old, ...newest], { wasInterrupted: true }, 4],
  ] as const) {
    const found = search(copied, messages, { ...trusted, ...settings });
    expect(found).toMatchObject({ result: "done", settled: 1099, mayRepeat: false });
    expect(found.steps).toBeLessThanOrEqual(maxSteps);
  }
});

test("no new message is skipped, and none is repeated without a report", () => {
  for (const seed of seeds(300)) {
    const random = new SimulatedRandom(seed);
    const copied = stamps(1, 1 + random.below(1500), start);
    const kept = random.below(copied.length + 1);
    const identity = random.pick(["old", "new"]);
    const imageClock = identity === "old" ? [start + kept * step + 1] : [];
    const added = stamps(
      kept + 1,
      random.pick([1, 5, 900]),
      random.pick([later, 1e15, ...imageClock]),
    );
    const sparseness = random.pick([1, 2, 50]);
    const old = copied.slice(0, kept).filter(() => random.below(sparseness) === 0);
    const found = search(copied, [...old, ...added], {
      identity,
      isDurable: random.below(2) === 0,
    });
    expect(found.settled, `seed ${seed}`).toBeLessThanOrEqual(kept);
    expect(found.mayRepeat || found.settled === kept, `seed ${seed}`).toBe(true);
  }
});
