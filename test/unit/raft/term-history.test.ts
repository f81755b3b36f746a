import { expect, test } from "bun:test";
import { VarintReader } from "../../../src/formats/varint-reader.ts";
import { VarintWriter } from "../../../src/formats/varint-writer.ts";
import { entryKind, noBytes } from "../../../src/raft/entry.ts";
import { RaftLog } from "../../../src/raft/log.ts";
import { TermHistory } from "../../../src/raft/term-history.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { seeds } from "../../support/seeds.ts";

function historyOf(terms: readonly number[]): TermHistory {
  const history = new TermHistory();
  for (const [at, term] of terms.entries()) {
    history.add(at + 1, term);
  }
  return history;
}

function reread(history: TermHistory): TermHistory {
  const writer = new VarintWriter();
  history.write(writer);
  return TermHistory.read(new VarintReader(writer.bytes));
}

test("a stored history finds the first index at which a log has another term", () => {
  for (const seed of seeds(200)) {
    const random = new SimulatedRandom(seed);
    const draw = (): number[] =>
      Array.from({ length: random.below(12) }, () => 1 + random.below(3)).sort((a, b) => a - b);
    const [known, own] = [draw(), draw()];
    const log = new RaftLog();
    for (const [at, term] of own.entries()) {
      log.append({ index: at + 1, term, kind: entryKind.data, bytes: noBytes });
    }
    const first = known.findIndex((term, at) => at < own.length && own[at] !== term);
    expect(reread(historyOf(known)).firstConflictWith(log)?.index ?? 0).toBe(first + 1);
  }
});

test("a history says nothing about forgotten terms, a gap or replaced entries", () => {
  const history = reread(historyOf(Array.from({ length: 300 }, (_, at) => at + 1)));
  expect([44, 45, 300, 301].map((index) => history.termAt(index))).toEqual([null, 45, 300, null]);
  history.add(100, 1000);
  expect([99, 100, 101].map((index) => history.termAt(index))).toEqual([99, 1000, null]);
  history.add(200, 1000);
  expect([100, 199, 200].map((index) => history.termAt(index))).toEqual([null, null, 1000]);
});

test("any bytes read as a history that can be extended and stored", () => {
  for (const seed of seeds(500)) {
    const random = new SimulatedRandom(seed);
    const bytes = Uint8Array.from({ length: random.below(10) }, () =>
      random.pick([0, 1, 2, 9, 255]),
    );
    const history = TermHistory.read(new VarintReader(bytes));
    history.add(5, 2 ** 40);
    expect(reread(history).termAt(5)).toBe(2 ** 40);
  }
});
