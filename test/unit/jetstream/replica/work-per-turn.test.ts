// An update that removes most of a large stream does a bounded amount of work in each turn, whether
// its entries are applied at once or committed later, and is confirmed only when the removal is
// complete.

import { describe, expect, test } from "bun:test";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { MessageDraft } from "../../../../src/jetstream/stream/publish/message-draft.ts";
import { maxRemovalsPerStep } from "../../../../src/jetstream/stream/removal/gradual-changes.ts";
import { StreamRig, TestListener } from "../stream/stream-rig.ts";
import { ManualCommitRig } from "./manual-commit-rig.ts";

const subjects = 2400;
/** The stream has more messages than any bound below. */
const perSubject = 5;
/** One commit applies up to 17 steps. */
const maxRemovedPerCommit = 17 * maxRemovalsPerStep;
/** Expiry does not read the messages that it removes, so its steps are larger. */
const maxExpired = 5000;
/** A range of a stream with this many subjects. One commit applies up to four. */
const maxRanged = 2048;
const maxExamined = 2100;
const second = 1_000_000_000n;

/**
 * An update, the number of messages that it keeps, and the most that it may remove in one turn of
 * an unreplicated stream.
 */
const updates: readonly (readonly [string, Partial<StreamConfig>, number, number])[] = [
  ["max_msgs", { maxMessages: 7 }, 7, maxRanged],
  ["max_msgs with schedules", { maxMessages: 7, allowSchedules: true }, 7, maxRemovalsPerStep],
  ["max_bytes", { maxBytes: 7 * 36 }, 7, maxRemovalsPerStep],
  ["max_msgs_per_subject", { maxMessagesPerSubject: 1 }, subjects + 1, maxRemovalsPerStep],
  ["max_age", { maxAgeNanos: second }, 1, maxExpired],
  ["max_age with message TTLs", { maxAgeNanos: second, allowMessageTtl: true }, 1, 500],
  ["interest retention", { retention: "interest" }, perSubject, maxRemovalsPerStep],
];

function commit(rig: StreamRig): void {
  if (rig instanceof ManualCommitRig) {
    rig.committer.committed(rig.entries.length);
  }
}

/** Stores old messages on many subjects, and one new message. */
function fill(rig: StreamRig): void {
  const drafts = Array.from({ length: subjects * perSubject }, (_, at) => {
    const draft = new MessageDraft();
    draft.subject = `s.${1000 + (at % subjects)}`;
    return draft;
  });
  rig.stream.publishing.commitBatch(drafts);
  rig.time.advance(5000);
  rig.send("s.last");
  commit(rig);
  rig.time.turn();
}

/**
 * Returns a function that gives the number of subjects and messages that scans have visited so far.
 */
function countExamined({ store }: StreamRig): () => number {
  let examined = 0;
  const [eachSubject, next] = [store.eachSubject.bind(store), store.next.bind(store)];
  store.eachSubject = (filter, visit, after): void =>
    eachSubject(filter, (subject, totals) => ++examined > 0 && visit(subject, totals), after);
  store.next = (filter, from, into): boolean => {
    examined += filter.isAll ? 1 : 0;
    return next(filter, from, into);
  };
  return () => examined;
}

describe.each([
  ["an unreplicated stream", StreamRig],
  ["a replicated stream", ManualCommitRig],
])("%s", (_kind, Rig) => {
  test.each(updates)("enforces %s over several turns", (_name, update, kept, maxRemoved) => {
    const rig = new Rig();
    fill(rig);
    rig.stream.listen(new TestListener("s.1007"));
    const { state } = rig.store;
    const examined = countExamined(rig);
    const turns: { removed: number; examined: number }[] = [];
    let [messagesBefore, examinedBefore] = [state.messages, 0];
    let keptWhenConfirmed = -1;
    const endTurn = (): void => {
      // Commits are rare, so that as many steps as possible are applied together.
      if (turns.length % 20 === 19) {
        commit(rig);
      }
      turns.push({
        removed: messagesBefore - state.messages,
        examined: examined() - examinedBefore,
      });
      [messagesBefore, examinedBefore] = [state.messages, examined()];
      if (keptWhenConfirmed < 0 && turns.length < 2000) {
        rig.time.endOfTurn(endTurn);
      }
    };
    rig.time.endOfTurn(endTurn);
    rig.stream.update({ ...rig.stream.config, ...update }, () => {
      keptWhenConfirmed = state.messages;
    });
    rig.time.turn();
    const maxPerCommit = maxRemoved === maxRanged ? 4 * maxRanged : maxRemovedPerCommit;
    expect(Math.max(...turns.map(({ removed }) => removed))).toBeLessThanOrEqual(
      Rig === ManualCommitRig ? Math.max(maxRemoved, maxPerCommit) : maxRemoved,
    );
    expect(Math.max(...turns.map((turn) => turn.examined))).toBeLessThanOrEqual(maxExamined);
    expect(keptWhenConfirmed).toBe(kept);
  });
});
