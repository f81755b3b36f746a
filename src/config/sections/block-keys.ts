// Reads a block by a table of its keys into a record that is being filled. All keys that configurations know stand in such
// tables: what is near a misspelt one, and the schema, come from them.

import type { Gradual } from "../../base/gradual.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf } from "./expect.ts";

export type Writable<T> = { -readonly [Key in keyof T]: T[Key] };

/** Takes one key's value into the record. */
export type BlockKey<T> = (
  reading: Writable<T>,
  node: ConfigNode,
  diagnostics: Diagnostics,
) => void;

/** By lower-case key. */
export type BlockKeys<T> = Readonly<Record<string, BlockKey<T>>>;

/** The same of a block with keys that may hold very much. */
export type LongBlockKeys<T> = Readonly<
  Record<
    string,
    (reading: Writable<T>, node: ConfigNode, diagnostics: Diagnostics) => Gradual<void> | undefined
  >
>;

/** What is said of a key that the table does not have. */
type UnknownReason = (key: string) => string;

/** All that can be read is read; what is wrong is in the findings. */
export function readBlock<T>(
  node: ConfigNode,
  keys: BlockKeys<T>,
  reading: Writable<T>,
  diagnostics: Diagnostics,
): void {
  const entries = entriesOf(node);
  diagnostics.onKeys?.(entries, keys);
  for (const value of entries) {
    const reader = readerOf(value, keys, diagnostics);
    if (reader !== null) {
      diagnostics.guard(() => reader(reading, value, diagnostics));
    }
  }
}

/** The first value of a wrong type ends it, for who can do nothing with a part. */
export function readEntries<T>(
  entries: ConfigEntries,
  keys: BlockKeys<T>,
  reading: Writable<T>,
  diagnostics: Diagnostics,
  unknownReason?: UnknownReason,
): void {
  diagnostics.onKeys?.(entries, keys);
  for (const value of entries) {
    readerOf(value, keys, diagnostics, unknownReason)?.(reading, value, diagnostics);
  }
}

export function* readLongBlock<T>(
  entries: ConfigEntries,
  keys: LongBlockKeys<T>,
  reading: Writable<T>,
  diagnostics: Diagnostics,
): Gradual<void> {
  diagnostics.onKeys?.(entries, keys);
  for (const value of entries) {
    const reader = readerOf(value, keys, diagnostics);
    if (reader !== null) {
      const rest = diagnostics.guard(() => reader(reading, value, diagnostics)) ?? null;
      if (rest !== null) {
        yield* diagnostics.guardGradual(rest);
      }
    }
  }
}

function readerOf<Reader>(
  node: ConfigNode,
  keys: Readonly<Record<string, Reader>>,
  diagnostics: Diagnostics,
  unknownReason?: UnknownReason,
): Reader | null {
  const { key } = node;
  const word = key.toLowerCase();
  const reader = Object.hasOwn(keys, word) ? keys[word] : undefined;
  if (reader === undefined) {
    diagnostics.unknownField(node, key, Object.keys(keys), unknownReason?.(key));
  }
  return reader ?? null;
}

/** A key whose value is one field of the record. */
export function field<T, Name extends keyof T>(
  name: Name,
  read: (node: ConfigNode) => T[Name],
): BlockKey<T> {
  return (reading, node) => {
    reading[name] = read(node);
  };
}

/** The same reader under several names. */
export function aliases<Reader>(names: string, reader: Reader): Readonly<Record<string, Reader>> {
  return Object.fromEntries(names.split(" ").map((name) => [name, reader]));
}
