// Tests an entry server's record of a leader's failure.

import { expect, test } from "bun:test";
import {
  type FailureCause,
  LeaderFailure,
} from "../../../../../src/jetstream/failover/hold/leader-failure.ts";
import { ownPublishes } from "../../../../../src/jetstream/failover/publishes/lost-publishes.ts";

function failureOf(cause: FailureCause): LeaderFailure {
  const deps = { clock: { monotonicMillis: (): number => 0 }, maxRoundTripMillis: (): number => 0 };
  const tenure = { leader: { id: "A", cluster: "C" }, number: 1, hasEndedCleanly: false };
  return new LeaderFailure(deps, tenure, cause, false);
}

test("callers wait for the search, and only the first one gets the lost publishes", () => {
  const failure = failureOf("closed");
  const publishes = ownPublishes([]);
  const taken: unknown[] = [];
  failure.whenSearched(() => taken.push(failure.takePublishes()));
  expect(taken).toEqual([]);
  failure.finishSearch({ publishes, areRepeatable: true });
  failure.whenSearched(() => taken.push(failure.takePublishes()));
  expect(taken).toEqual([publishes, null]);
});

test("a leader that continues has lost no pull requests if it was only silent", () => {
  const failure = failureOf("silent");
  expect(failure.mayHaveLostPulls(failure.tenure)).toBe(false);
  expect(failure.mayHaveLostPulls({ ...failure.tenure, number: 2 })).toBe(true);
  failure.prolong(false);
  failure.prolong(true);
  expect(failure.mayHaveLostPulls(failure.tenure)).toBe(true);
});

test('a late notice "left" shows that no pull requests are lost', () => {
  const failure = failureOf("closed");
  expect(failure.mayHaveLostPulls(failure.tenure)).toBe(true);
  failure.tenure.hasEndedCleanly = true;
  expect(failure.mayHaveLostPulls(failure.tenure)).toBe(false);
});
