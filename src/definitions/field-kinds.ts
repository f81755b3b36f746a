// Defines the kinds of value in a definitions file. Each kind reads a value as people write it,
// writes it back, and prints a value of the JetStream API in one form, by which two values are also
// compared.

import { bigNanosPerMilli, bigNanosPerSecond } from "../base/time-units.ts";
import { type Diagnostics, WrongType } from "../config/sections/diagnostics.ts";
import { booleanOf, choiceOf, entriesOf, stringOf, textsOf } from "../config/sections/expect.ts";
import { wrongValue } from "../config/sections/wrong-value.ts";
import { type ConfigEntries, type ConfigNode, takeText } from "../config/syntax/tree.ts";
import { parseAgeNanos } from "../formats/age.ts";
import { exactInteger } from "../formats/exact-json.ts";
import { isStatusKey } from "../formats/extension-keys.ts";
import { goDuration, goTime, parseGoTime } from "../formats/go-time.ts";
import { isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { parseInteger } from "../formats/sized-integer.ts";

export interface FieldKind {
  /**
   * Returns the value for the API, or undefined if it leaves the choice to the server. Throws
   * WrongType.
   */
  read(node: ConfigNode, diagnostics: Diagnostics): unknown;
  /** Equivalent values print alike. The API omits zero values, so `value` may be undefined. */
  print(value: unknown): string;
  /** Returns the JSON for a file, from which `read` gets an equivalent value. */
  write(value: unknown): unknown;
}

export type FieldKinds = Readonly<Record<string, FieldKind>>;

const none = "none";
const nanosPerDay: bigint = 86_400n * bigNanosPerSecond;
const nanosPerTenth: bigint = bigNanosPerSecond / 10n;
const roundNanos: bigint = 25n * bigNanosPerMilli;
const millisPerHour = 3_600_000n;
/** Read as milliseconds, the nanoseconds of an hour are more than a century. */
const maxAmbiguousNanos: bigint = 3600n * bigNanosPerSecond;
const sizeUnits = ["", "KB", "MB", "GB", "TB"];

/** Returns an integer of the API exactly, also one that is too large for a double. */
export function integerIn(value: unknown): bigint {
  const digits = JSON.stringify(value ?? 0);
  return /^-?\d+$/.test(digits) ? BigInt(digits) : 0n;
}

/** Decodes the entries that `kinds` lists, and reports the others. */
export function readFields(
  entries: ConfigEntries,
  kinds: FieldKinds,
  diagnostics: Diagnostics,
): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const node of entries) {
    const kind = Object.hasOwn(kinds, node.key) ? kinds[node.key] : undefined;
    if (kind === undefined) {
      diagnostics.unknownField(node, node.key, Object.keys(kinds));
    }
    diagnostics.guard(() => {
      const value = kind?.read(node, diagnostics);
      if (value !== undefined) {
        fields[node.key] = value;
      }
    });
  }
  return fields;
}

/** Returns the fields that differ from their defaults, in the order of `kinds`. */
export function writeFields(
  values: JsonObject,
  kinds: FieldKinds,
  defaults: JsonObject = {},
): JsonObject {
  return Object.fromEntries(
    Object.entries(kinds)
      .filter(([key, kind]) => kind.print(values[key]) !== kind.print(defaults[key]))
      .map(([key, kind]) => [key, kind.write(values[key])]),
  );
}

/** A single value stands for a list of one. */
export function itemsIn(node: ConfigNode): readonly ConfigNode[] {
  const { content } = node;
  if (content.kind === "array") {
    return content.items;
  }
  return content.kind === "null" ? [] : [node];
}

export const text: FieldKind = {
  read: (node) => (node.content.kind === "null" ? "" : stringOf(node)),
  print: (value) => (value ? JSON.stringify(value) : none),
  write: (value) => value ?? "",
};

export const flag: FieldKind = {
  read: booleanOf,
  print: (value) => String(value === true),
  write: (value) => value === true,
};

export const count: FieldKind = {
  read: (node) => exactInteger(quantityOf(node, "a whole number")),
  print: (value) => String(integerIn(value)),
  write: (value) => value ?? 0,
};

export const size: FieldKind = {
  read: (node) => exactInteger(quantityOf(node, 'a size like "1GB", or a number of bytes')),
  print: (value) => {
    let [amount, unit] = [integerIn(value), 0];
    while (amount > 0n && amount % 1024n === 0n && unit < sizeUnits.length - 1) {
      amount /= 1024n;
      unit++;
    }
    return `${amount}${sizeUnits[unit]}`;
  },
  write: (value) => (size.print(value).endsWith("B") ? size.print(value) : count.write(value)),
};

export const duration: FieldKind = {
  read: (node) => exactInteger(nanosOf(node)),
  print: (value) => {
    const nanos = integerIn(value);
    const [days, rest] = [nanos / nanosPerDay, nanos % nanosPerDay];
    const short = goDuration(Number(rest)).replace(/m0s$/, "m").replace(/h0m$/, "h");
    return `${days > 0n ? `${days}d` : ""}${rest === 0n ? "" : short}` || none;
  },
  write: (value) => (integerIn(value) > 0n ? duration.print(value) : 0),
};

/**
 * A duration after which the server deletes something, where -1 also means never. A number that was
 * probably meant in another unit gets a note, for which the reader rejects the entry.
 */
export const lifetime: FieldKind = {
  ...duration,
  read: (node, diagnostics) => {
    if (takeText(node) === "-1") {
      return 0;
    }
    const plain = isPlainNumber(node) ? quantityOf(node, "whole nanoseconds") : 0n;
    if (isInAnotherUnit(plain)) {
      const inUnitsOf = (nanos: bigint): string => duration.print(exactInteger(plain * nanos));
      diagnostics.note(
        node,
        `would be ${inUnitsOf(1n)}, because a plain number is nanoseconds: add a unit, as in "${inUnitsOf(bigNanosPerMilli)}" for ${plain} milliseconds or "${inUnitsOf(bigNanosPerSecond)}" for ${plain} seconds`,
      );
      return undefined;
    }
    return duration.read(node, diagnostics);
  },
};

/**
 * Client libraries and other tools take ages in milliseconds or seconds. Read as nanoseconds, such
 * numbers are rarely whole milliseconds. The exceptions are multiples of five hours, like 30 days.
 */
function isInAnotherUnit(plain: bigint): boolean {
  if (plain <= 0n || plain >= maxAmbiguousNanos || plain % roundNanos === 0n) {
    return false;
  }
  return plain < nanosPerTenth || plain % bigNanosPerMilli !== 0n || plain % millisPerHour === 0n;
}

export const time: FieldKind = {
  read: (node) => {
    // RFC 3339 allows a space instead of the "T", but the API does not.
    const written = (takeText(node) ?? "").replace(" ", "T");
    if (node.content.kind !== "null" && parseGoTime(written) === null) {
      throw new WrongType(node, wrongValue(node, 'a time like "2030-01-31T12:00:00Z"'));
    }
    return written || undefined;
  },
  print: (value) => {
    const nanos = typeof value === "string" ? parseGoTime(value) : null;
    return nanos === null ? none : goTime(nanos);
  },
  write: (value) => time.print(value),
};

/** The keys that servers maintain are dropped, so that a pasted configuration does not differ. */
export const metadata: FieldKind = {
  read: (node, diagnostics) =>
    node.content.kind === "null" ? undefined : ownMetadata(textsOf(node, diagnostics)),
  print: (value) => JSON.stringify(ownMetadata(value)),
  write: (value) =>
    Object.fromEntries(
      Object.entries(ownMetadata(value)).sort(([one], [other]) => (one < other ? -1 : 1)),
    ),
};

export function ownMetadata(value: unknown): JsonObject {
  const entries = Object.entries(isJsonObject(value) ? value : {});
  return Object.fromEntries(
    entries.filter(([key]) => !key.startsWith("_nats.") && !isStatusKey(key)),
  );
}

/** The first word is the one that the API may omit. */
export function oneOf(...words: readonly string[]): FieldKind {
  const print = (value: unknown): string => String(value || words[0]);
  return { read: (node) => choiceOf(node, words), print, write: print };
}

/** The server stores 0 and all negative numbers as -1. */
export function limit(kind: FieldKind): FieldKind {
  return {
    read: (node, diagnostics) => {
      const value = kind.read(node, diagnostics);
      return integerIn(value) > 0n ? value : -1;
    },
    print: (value) => (integerIn(value) > 0n ? kind.print(value) : "unlimited"),
    write: (value) => (integerIn(value) > 0n ? kind.write(value) : -1),
  };
}

/** The server replaces the zero value with a default, so that value counts as not given. */
export function defaulted(kind: FieldKind): FieldKind {
  return {
    ...kind,
    read: (node, diagnostics) => {
      const value = kind.read(node, diagnostics);
      return kind.print(value) === kind.print(undefined) ? undefined : value;
    },
  };
}

export function listOf(kind: FieldKind, order: "ordered" | "unordered"): FieldKind {
  return {
    read: (node, diagnostics) => itemsIn(node).map((item) => kind.read(item, diagnostics)),
    print: (value) => {
      const items = Array.isArray(value) ? value.map((item) => kind.print(item)) : [];
      return items.length === 0
        ? none
        : `[${(order === "ordered" ? items : items.sort()).join(", ")}]`;
    },
    write: (value) => (Array.isArray(value) ? value.map((item) => kind.write(item)) : []),
  };
}

export function blockOf(kinds: FieldKinds): FieldKind {
  return {
    read: (node, diagnostics) =>
      node.content.kind === "null" ? null : readFields(entriesOf(node), kinds, diagnostics),
    print: (value) => {
      const parts = Object.entries(kinds).flatMap(([key, kind]) => {
        const printed = kind.print(isJsonObject(value) ? value[key] : undefined);
        return printed === kind.print(undefined) ? [] : [`${key}: ${printed}`];
      });
      return parts.length === 0 ? none : `{ ${parts.join(", ")} }`;
    },
    write: (value) => writeFields(isJsonObject(value) ? value : {}, kinds),
  };
}

function quantityOf(node: ConfigNode, takes: string): bigint {
  const { content } = node;
  if (content.kind === "integer") {
    return content.value;
  }
  if (
    content.kind === "float" &&
    Number.isSafeInteger(content.value) &&
    !isGrouped(content.written)
  ) {
    return BigInt(content.value);
  }
  const written = content.kind === "string" ? content.text.trim() : "";
  // A fraction needs a unit, as in 1.5GB.
  const [, whole, fraction = "", unit] = /^(\d+)\.(\d{1,2}) ?([a-z]+)$/i.exec(written) ?? [];
  const parsed = parseInteger(whole === undefined ? written : `${whole}${fraction}${unit}`);
  if (!parsed.ok) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return parsed.value / 10n ** BigInt(fraction.length);
}

/** 10.000 may mean ten thousand, and reading it as 10 would discard messages. */
function isGrouped(written: string | null): boolean {
  return /\.\d{3}$/.test(written ?? "");
}

/**
 * The configuration syntax reads an unquoted 5m as five million, so durations use the source text.
 */
function durationTextOf(node: ConfigNode): string {
  return (takeText(node) ?? "").replaceAll(" ", "");
}

function isPlainNumber(node: ConfigNode): boolean {
  return node.content.kind === "float" || /^\d+$/.test(durationTextOf(node));
}

function nanosOf(node: ConfigNode): bigint {
  const written = durationTextOf(node);
  const isNumber = isPlainNumber(node);
  const nanos = isNumber ? quantityOf(node, "whole nanoseconds") : parseAgeNanos(written);
  if (nanos === null || nanos < 0n) {
    throw new WrongType(node, wrongValue(node, 'a duration like "30s", "1h30m" or "7d"'));
  }
  if (isNumber && nanos > 0n && nanos < bigNanosPerMilli) {
    const reason = `"${node.key}" would be ${nanos} nanoseconds: add a unit, as in "${nanos}s"`;
    throw new WrongType(node, reason);
  }
  return nanos;
}
