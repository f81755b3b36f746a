import { expect, test } from "bun:test";
import type { StreamSourceConfig } from "../../../../../src/jetstream/stream/config/stream-config.ts";
import {
  type ComparedSource,
  type ConsumerChange,
  compareConsumers,
} from "../../../../../src/jetstream/stream/source/source-consumers.ts";
import {
  newPosition,
  type Position,
} from "../../../../../src/jetstream/stream/source/stored-position.ts";

const config: StreamSourceConfig = {
  name: "S",
  optStartSequence: 0n,
  optStartTimeNanos: null,
  filterSubject: "a",
  subjectTransforms: [],
  external: null,
  consumer: null,
};
const indexName = "S a >";
const naming = { id: "id", natsId: "id", hashOf: (text: string): string => `(${text})` };
/** The consumer names of an only source, and of one among several. */
const only = "JS_SRC_((id))";
const among = (index: string): string => `JS_SRC_((id) ${index})`;

function durable(consumer: string, changes: Partial<Position> = {}): Position {
  return { ...newPosition(5), isDurable: true, isRemoved: true, consumer, ...changes };
}

function compared(
  source: Partial<ComparedSource>,
  removed: Record<string, Position> = {},
): ConsumerChange {
  const whole = { config, indexName, isOnly: true, own: undefined, ...source };
  const change = compareConsumers(whole, new Map(Object.entries(removed)), naming);
  // Every source also deletes the name that releases before 1.0 used.
  return { ...change, obsolete: change.obsolete.filter((name) => !name.startsWith("JS_SRC_(id")) };
}

const running = (consumer: string): Position => durable(consumer, { isRemoved: false });

test.each<[string, Partial<ComparedSource>, string, string[]]>([
  ["an only source", {}, only, []],
  ["one of several sources", { isOnly: false }, among(indexName), []],
  ["a running source that gets a sibling", { isOnly: false, own: running(only) }, only, []],
  ["a source of an earlier release", { own: running("") }, only, [among(indexName)]],
  [
    "a source restored from another account",
    { own: running("JS_SRC_other") },
    only,
    [among(indexName)],
  ],
  [
    "a source with the user's consumer",
    { config: { ...config, consumer: { name: "C", deliverSubject: "to" } } },
    "C",
    [],
  ],
])("the consumer name of %s", (_, source, name, obsolete) => {
  const change = compared(source);
  expect(change).toMatchObject({ name, isStale: false, predecessors: [] });
  expect(change.obsolete).toEqual(expect.arrayContaining(obsolete));
  expect(change.obsolete).not.toContain(name);
  expect(change.obsolete).not.toContain("JS_SRC_other");
});

test.each<[string, string, Position, boolean, string[]]>([
  ["had the same consumer name", "S b >", durable(only), true, [`${only}_EDIT`]],
  [
    "had another consumer name",
    "S b >",
    durable(among("S b >")),
    false,
    [among("S b >"), `${among("S b >")}_EDIT`],
  ],
  [
    "stored no consumer name",
    "S b >",
    durable(""),
    true,
    [`${only}_EDIT`, among("S b >"), `${among("S b >")}_EDIT`],
  ],
  ["had the same name in another domain", "S:edge a >", durable(only), true, [`${only}_EDIT`]],
])("an only source succeeds a removed one that %s", (_, index, position, isStale, obsolete) => {
  const expected = { name: only, isStale, predecessors: [index], obsolete };
  expect(compared({}, { [index]: position })).toEqual(expected);
});

test.each<[string, string, Position]>([
  ["had no durable consumer", "S b >", durable(only, { isDurable: false })],
  ["read another stream", "T a >", durable(only)],
  ["used the user's consumer", "S:C=hash > >", durable("")],
  ["had another name in another domain", "S:edge a >", durable(among("S:edge a >"))],
])("a source ignores a removed one that %s", (_, index, position) => {
  const expected = { name: only, isStale: false, predecessors: [], obsolete: [] };
  expect(compared({}, { [index]: position })).toEqual(expected);
});
