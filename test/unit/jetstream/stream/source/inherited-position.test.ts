import { expect, test } from "bun:test";
import {
  type Beginning,
  beginningOf,
  candidateOf,
} from "../../../../../src/jetstream/stream/source/inherited-position.ts";
import { OriginHistory } from "../../../../../src/jetstream/stream/source/origin-history.ts";
import { SourceSelection } from "../../../../../src/jetstream/stream/source/source-selection.ts";
import {
  detailsOf,
  newPosition,
  type Position,
} from "../../../../../src/jetstream/stream/source/stored-position.ts";

const indexName = "S s.a >";
const selection = new SourceSelection(["s.a"], []);
const moved = new SourceSelection(["s.a"], [{ src: "s.a", dest: "t.a" }]);
/** Start times in nanoseconds, before and after the last copied message. */
const [earlier, later] = ["@1000", "@9000000"];

/** The source began at sequence 3, and has copied up to sequence 10. */
function running(changes: Partial<Position> = {}): Position {
  const history = new OriginHistory();
  history.add(10, 5000);
  return { ...newPosition(10), history, selection, from: 3, starts: ["3"], ...changes };
}

const replaced = (changes: Partial<Position> = {}): Position =>
  running({ isRemoved: true, ...changes });
const withdrawn = replaced({ isWithdrawn: true });

test.each<[string, string, Position, Beginning]>([
  ["the same start", "3", running(), "continue"],
  ["no start", "", running(), "continue"],
  ["a new start at its position", "10", running(), "restart"],
  ["a new start after its position", "11", running(), "continue"],
  [
    "an earlier start that it has had before",
    "5",
    running({ starts: ["3", "5", "20"] }),
    "continue",
  ],
  ["a start time", earlier, running(), "continue"],
  ["a start, if its former ones are unknown", "5", running({ starts: [] }), "continue"],
  ["another destination", "3", running({ selection: moved }), "derive"],
  ["another destination and an earlier start", "1", running({ selection: moved }), "restart"],
])("a running source with %s", (_, start, own, expected) => {
  expect(beginningOf({ indexName, selection, start }, own, new Map(), false)).toBe(expected);
});

test.each<[string, string, Position, [stored: Beginning, empty: Beginning]]>([
  ["the same start", "3", withdrawn, ["continue", "restart"]],
  ["no start", "", withdrawn, ["derive", "derive"]],
  ["a new earlier start", "5", withdrawn, ["restart", "restart"]],
  ["a new earlier start time", earlier, withdrawn, ["restart", "restart"]],
  ["a later start", "20", withdrawn, ["derive", "restart"]],
  ["a later start time", later, withdrawn, ["derive", "restart"]],
  ["the same start, after another replaced it", "3", replaced(), ["continue", "continue"]],
  ["an earlier start time, after another replaced it", earlier, replaced(), ["derive", "derive"]],
  ["a later start, after another replaced it", "20", replaced(), ["derive", "derive"]],
])("a source that is added again with %s", (_, start, own, expected) => {
  const removed = new Map([[indexName, own]]);
  const beginnings = [false, true].map((isEmpty) =>
    beginningOf({ indexName, selection, start }, own, removed, isEmpty),
  );
  expect(beginnings).toEqual(expected);
});

test.each<[string, string, string, Position, Beginning]>([
  ["other filters and the same start", "S s.* >", "3", replaced(), "derive"],
  ["other filters and no start", "S s.* >", "", replaced(), "derive"],
  ["other filters and a new start", "S s.* >", "5", replaced(), "restart"],
  ["other filters and a new start time", "S s.* >", earlier, replaced(), "derive"],
  ["another domain and the same start", "S:edge s.a >", "3", replaced(), "derive"],
  ["another stream and the same start", "OLD s.a >", "3", replaced(), "derive"],
  ["another stream and a new start", "OLD s.a >", "5", replaced(), "restart"],
  [
    "another stream without a history",
    "OLD s.a >",
    "",
    replaced({ history: new OriginHistory() }),
    "continue",
  ],
  ["no common subject", "S s.b >", "", replaced({ selection: null }), "continue"],
  ["nothing copied", "S s.* >", "", replaced({ sequence: 0 }), "continue"],
])("a new source that replaces one with %s", (_, name, start, former, expected) => {
  const removed = new Map([[name, former]]);
  expect(beginningOf({ indexName, selection, start }, undefined, removed, false)).toBe(expected);
});

test("a position that is known only from a header covers no job of another destination", () => {
  const mail = new SourceSelection(["s.a"], [{ src: "s.a", dest: "mail" }]);
  const sms = new SourceSelection(["s.a"], [{ src: "s.a", dest: "sms" }]);
  const resumed = { indexName: "S s.a sms", selection: sms, start: "", ignoresDestinations: true };
  const job = { sequence: 1, timeMicros: 1, subject: "s.a" };
  const covered = [null, mail].map((own) =>
    candidateOf(resumed, "S s.a mail", { ...newPosition(2), selection: own }, mail).covers?.(job),
  );
  expect(covered).toEqual([false, true]);
});

test("a position that an earlier release removed covers no job of another destination", () => {
  const mail = new SourceSelection(["s.a"], [{ src: "s.a", dest: "mail" }]);
  const resumed = { indexName, selection: moved, start: "", ignoresDestinations: true };
  const job = { sequence: 3, timeMicros: 1, subject: "s.a" };
  const details = detailsOf(replaced({ selection: mail }));
  const covered = [{ ...details, shared: undefined }, details].map((stored) => {
    const position = newPosition(10, "", JSON.parse(JSON.stringify(stored)));
    return candidateOf(resumed, "S s.a mail", position, mail).covers?.(job);
  });
  expect(covered).toEqual([false, true]);
});
