// Decodes a block into a record by means of a table of its keys. All known keys are defined in such
// tables, which are also the source of spelling suggestions and the JSON schema.

import type { Gradual } from "../../base/gradual.ts";
import type { InnerKeyTable } from "../options/key-table.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, durationOf, entriesOf } from "./expect.ts";

export type Writable<T> = { -readonly [Key in keyof T]: T[Key] };

/** Decodes one key's value into the record. */
export type BlockKey<T> = (
  reading: Writable<T>,
  node: ConfigNode,
  diagnostics: Diagnostics,
) => void;

/** The decoders of a block, keyed by lower-case name. */
export type BlockKeys<T> = Readonly<Record<string, BlockKey<T>>>;

/** Like `BlockKeys`, for a block with very large values whose decoders may run incrementally. */
export type LongBlockKeys<T> = Readonly<
  Record<string, (...args: Parameters<BlockKey<T>>) => Gradual<void> | ReturnType<BlockKey<T>>>
>;

/** Returns the error message for a key that is not in the table. */
type UnknownReason = (key: string) => string;

/**
 * Decodes every key that it can into `reading`, which it returns, and records the errors in
 * `diagnostics`.
 */
export function readBlock<T>(
  node: ConfigNode,
  keys: BlockKeys<T>,
  reading: Writable<T>,
  diagnostics: Diagnostics,
): Writable<T> {
  const entries = entriesOf(node);
  diagnostics.onKeys?.(entries, keys);
  for (const value of entries) {
    const reader = readerOf(value, keys, diagnostics);
    if (reader !== null) {
      diagnostics.guard(() => reader(reading, value, diagnostics));
    }
  }
  return reading;
}

/**
 * Like `readBlock`, but throws at the first value of a wrong type. For callers that cannot use a
 * partial result.
 */
export function readEntries<T>(
  entries: ConfigEntries,
  keys: BlockKeys<T>,
  reading: Writable<T>,
  diagnostics: Diagnostics,
  unknownReason?: UnknownReason,
): Writable<T> {
  diagnostics.onKeys?.(entries, keys);
  for (const value of entries) {
    readerOf(value, keys, diagnostics, unknownReason)?.(reading, value, diagnostics);
  }
  return reading;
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

/** Returns the decoders for the rows of a key table. The spellings of a key share one decoder. */
export function decodersOf<Values>(table: InnerKeyTable<Values>): BlockKeys<Values> {
  const decoders: Record<string, BlockKey<Values>> = {};
  for (const name in table) {
    const key = table[name];
    const decode: BlockKey<Values> = (reading, node, diagnostics) => {
      const value = key.read(node, diagnostics, reading[name]);
      reading[name] = key.zeroMeansDefault && value === 0 ? key.default : value;
    };
    for (const spelling of key.names.split(" ")) {
      decoders[spelling] = decode;
    }
  }
  return decoders;
}

/** Returns a decoder that stores the key's value in one field of the record. */
export function field<T, Name extends keyof T>(
  name: Name,
  read: (node: ConfigNode) => T[Name],
): BlockKey<T> {
  return (reading, node) => {
    reading[name] = read(node);
  };
}

/** Like `field`, for a value whose decoder reports errors or warnings of its own. */
export function section<T, Name extends keyof T>(
  name: Name,
  decode: (node: ConfigNode, diagnostics: Diagnostics) => T[Name],
): BlockKey<T> {
  return (reading, node, diagnostics) => {
    reading[name] = decode(node, diagnostics);
  };
}

/** Like `field`, for a duration in milliseconds. Warnings call it `label`. */
export function duration<Name extends string>(
  name: Name,
  label: string,
): BlockKey<Record<Name, number>> {
  return (reading, node, diagnostics) => {
    reading[name] = durationOf(node, label, diagnostics);
  };
}

/** Decodes `proxy_required`. False leaves the field unset. */
export const proxyRequired: BlockKey<{ readonly needsProxy?: boolean }> = (reading, node) => {
  if (booleanOf(node)) {
    reading.needsProxy = true;
  }
};

/** Registers one decoder under several space-separated names. */
export function aliases<Reader>(
  names: string,
  reader: NoInfer<Reader>,
): Readonly<Record<string, Reader>> {
  return Object.fromEntries(names.split(" ").map((name) => [name, reader]));
}
