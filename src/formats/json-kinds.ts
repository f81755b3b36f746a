// Defines typed decoders (kinds) for the fields of API requests, with the error messages of Go's
// decoder. Kinds combine into the shapes of whole messages. The first error in text order is the
// one reported. A `record` also encodes, from the same table.

import { guardedRead } from "../base/input-guard.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import {
  exactInteger,
  JsonDecimal,
  type JsonMap,
  type JsonProblem,
  type JsonTexts,
  type JsonValue,
  parseJsonText,
  parseJsonTexts,
  syntaxErrorText,
} from "./exact-json.ts";
import { omitEmpty, sortedMap } from "./go-json.ts";
import { goQuote } from "./go-quote.ts";
import { goTime, maxTimeNanos, minTimeNanos, parseGoTime, zonedGoTime } from "./go-time.ts";

/** Decodes a JSON value into one type. */
export interface Kind<T> {
  /** The value of a field that is absent or null. */
  readonly zero: T;
  /** The type's name in Go, for error messages. */
  readonly typeName: string;
  read(value: JsonValue, state: DecodeState): T;
  /** Converts a value for goJson. If this is absent, the value needs no conversion. */
  write?(value: T): unknown;
  /**
   * The form in which a `record` writes this source back, if `read` drops a part of it. Otherwise
   * null.
   */
  original?(source: JsonValue): bigint | string | null;
}

export interface RecordKind<T> extends Kind<T> {
  write(value: T): object;
}

/** Maps a property of a record to a JSON field. */
export interface Field<T> {
  readonly name: string;
  readonly kind: Kind<T>;
  readonly omitsEmpty: boolean;
}

/** The fields of a record by property name, in the order in which they are written. */
export type FieldTable<T> = { readonly [Key in keyof T]-?: Field<T[Key]> };

/** Tracks the path to the value being decoded, and remembers the first error in the message. */
export class DecodeState {
  readonly isStrict: boolean;
  readonly #root: string;
  readonly #path: string[] = [];
  #isEntry = false;
  #error: string | null = null;

  constructor(root: string, isStrict: boolean) {
    this.#root = root;
    this.isStrict = isStrict;
  }

  get error(): string | null {
    return this.#error;
  }

  inside<T>(name: string, isEntry: boolean, read: () => T): T {
    const wasEntry = this.#isEntry;
    this.#path.push(name);
    this.#isEntry = isEntry;
    const value = read();
    this.#path.pop();
    this.#isEntry = wasEntry;
    return value;
  }

  refuse(reason: string): void {
    this.#error ??= reason;
  }

  refuseType(value: JsonValue, typeName: string, found: string = nameOf(value)): void {
    const path = [this.#root.replace(/^server\./, ""), ...this.#path].join(".");
    const where =
      this.#path.length === 0 ? "Go value" : this.#isEntry ? path : `Go struct field ${path}`;
    this.refuse(`json: cannot unmarshal ${found} into ${where} of type ${typeName}`);
  }
}

type KindsOf = Readonly<Record<string, Kind<unknown>>>;

export type Shape<Fields extends KindsOf> = {
  readonly [Name in keyof Fields]: Fields[Name] extends Kind<infer T> ? T : never;
};

/** How a whole request is decoded. */
export interface Strictness {
  readonly isStrict: boolean;
}

/**
 * Decodes an API request. An empty text yields zero values. In strict mode the text is read as a
 * sequence of values and unknown fields are rejected. A refusal is the error text.
 */
export function decodeRequest<T>(
  text: string,
  kind: Kind<T>,
  { isStrict }: Strictness,
): Result<T, string> {
  return guardedRead(() => {
    const texts = isStrict ? parseJsonTexts(text) : parseJsonText(text.trim() === "" ? "{}" : text);
    return decoded(texts, kind, isStrict, isStrict ? streamError : syntaxErrorText);
  });
}

/**
 * Decodes one value and ignores unknown fields, for texts that even a strict server reads
 * leniently.
 */
export function decodeText<T>(text: string, kind: Kind<T>): Result<T, string> {
  return guardedRead(() => decoded(parseJsonText(text), kind, false, syntaxErrorText));
}

function decoded<T>(
  { values, error }: JsonTexts,
  kind: Kind<T>,
  isStrict: boolean,
  reasonOf: (error: JsonProblem) => string,
): Result<T, string> {
  const state = new DecodeState(kind.typeName, isStrict);
  const value = kind.read(merged(values), state);
  if (state.error !== null) {
    return refused(state.error);
  }
  return error === null ? accepted(value) : refused(reasonOf(error));
}

function streamError(error: JsonProblem): string {
  return error.isCutShort ? "unexpected EOF" : `${error.message} at offset ${error.offset}`;
}

/** Merges a sequence of objects into one message. Later fields override earlier ones. */
function merged(values: readonly JsonValue[]): JsonValue {
  if (values.length <= 1) {
    return values[0] ?? null;
  }
  const entries = values.flatMap((value) => (value instanceof Map ? [...value] : []));
  return values.find((value) => value !== null && !(value instanceof Map)) ?? new Map(entries);
}

export const plainText: Kind<string> = {
  zero: "",
  typeName: "string",
  read(value, state): string {
    return typeof value === "string" ? value : refusedType(value, state, this);
  },
};

export const flag: Kind<boolean> = {
  zero: false,
  typeName: "bool",
  read(value, state): boolean {
    return typeof value === "boolean" ? value : refusedType(value, state, this);
  },
};

/**
 * A signed 64-bit integer. Values outside the safe range of a double are clamped to it, but a
 * `record` writes them back exactly.
 */
export const count: Kind<number> = integerKind("int64");
export const integer: Kind<number> = integerKind("int");
export const smallCount: Kind<number> = numberKind("int32", -(1n << 31n), (1n << 31n) - 1n);
/** A stream sequence. Values above the largest possible sequence are clamped to it. */
export const sequence: Kind<number> = numberKind("uint64", 0n, (1n << 64n) - 1n);
export const bits64: Kind<bigint> = bigintKind("uint64", 0n, (1n << 64n) - 1n);
export const durationNanos: Kind<bigint> = bigintKind(
  "time.Duration",
  -(1n << 63n),
  (1n << 63n) - 1n,
);

/**
 * An RFC 3339 time, as nanoseconds since 1970; null if absent. A `record` writes it back in the
 * zone that it was given in.
 */
export const timeNanos: Kind<bigint | null> = {
  zero: null,
  typeName: "time.Time",
  read(value, state): bigint | null {
    if (typeof value !== "string") {
      return refusedType(value, state, this);
    }
    const nanos = parseGoTime(value);
    if (nanos === null) {
      const quoted = goQuote(value);
      const found = goQuote(/^\d{4}-/.test(value) ? value.slice(4) : value);
      const wanted = /^\d{4}-/.test(value) ? "-" : "2006";
      state.refuse(
        `parsing time ${quoted} as "2006-01-02T15:04:05Z07:00": cannot parse ${found} as "${wanted}"`,
      );
      return null;
    }
    // A zone offset can move a time out of the range in which its UTC form can be read again.
    const bound = nanos < 0n ? minTimeNanos : maxTimeNanos;
    return nanos < minTimeNanos || nanos > maxTimeNanos ? bound : nanos;
  },
  original: (source) => (typeof source === "string" ? zonedGoTime(source) : null),
  write: (nanos) => (nanos === null ? null : goTime(nanos)),
};

interface WordOptions {
  /** Another spelling of the zero value. */
  readonly alias?: string;
  /** Builds the error text from the JSON source of an unknown value. */
  readonly refusal?: (source: string) => string;
}

/** An enumeration of strings. The first is the zero value. */
export function word<const T extends string>(
  words: readonly [T, ...T[]],
  { alias, refusal = (source) => `can not unmarshal ${goQuote(source)}` }: WordOptions = {},
): Kind<T> {
  const [zero] = words;
  return {
    zero,
    typeName: "string",
    read(value, state): T {
      const found = value === alias ? zero : words.find((one) => one === value);
      if (found === undefined) {
        state.refuse(refusal(asWritten(value)));
        return zero;
      }
      return found;
    },
  };
}

export function listOf<T>(entry: Kind<T>, typeName = `[]${entry.typeName}`): Kind<readonly T[]> {
  return {
    zero: [],
    typeName,
    read(value, state): readonly T[] {
      if (!Array.isArray(value)) {
        return refusedType(value, state, this);
      }
      const entries: readonly JsonValue[] = value;
      return entries.map((each, index) =>
        state.inside(String(index), true, () =>
          each === null ? entry.zero : entry.read(each, state),
        ),
      );
    },
    write: (entries) => entries.map((each) => written(entry, each)),
  };
}

export const textMap: Kind<Readonly<Record<string, string>> | null> = {
  zero: null,
  typeName: "map[string]string",
  read(value, state): Readonly<Record<string, string>> | null {
    if (!(value instanceof Map)) {
      return refusedType(value, state, this);
    }
    const map: JsonMap = value;
    return Object.fromEntries(
      [...map].map(([key, each]) => [
        key,
        state.inside(key, false, () => (each === null ? "" : plainText.read(each, state))),
      ]),
    );
  },
  write: (map) => (map === null ? null : omitEmpty(sortedMap(map))),
};

/** An optional nested message, which is null if absent. */
export function maybe<T>(kind: Kind<T>): Kind<T | null> {
  return {
    zero: null,
    typeName: kind.typeName,
    read: (value, state): T | null => kind.read(value, state),
    write: (value) => (value === null ? null : written(kind, value)),
  };
}

/** Decodes with `kind`, then converts the result. */
export function mapped<A, B>(kind: Kind<A>, convert: (value: A) => B): Kind<B> {
  return {
    zero: convert(kind.zero),
    typeName: kind.typeName,
    read: (value, state): B => convert(kind.read(value, state)),
  };
}

/** A field that is always written. */
export function field<T>(name: string, kind: Kind<T>): Field<T> {
  return { name, kind, omitsEmpty: false };
}

/**
 * A field that is not written if it has its zero value or is an empty list, like Go's `omitempty`.
 */
export function optional<T>(name: string, kind: Kind<T>): Field<T> {
  return { name, kind, omitsEmpty: true };
}

/** Decodes an object whose properties have the names of their JSON fields. */
export function shape<Fields extends KindsOf>(
  typeName: string,
  kinds: Fields,
): Kind<Shape<Fields>> {
  const fields = Object.entries(kinds).map(([name, kind]) => [name, field(name, kind)]);
  return record<Shape<Fields>>(typeName, Object.fromEntries(fields));
}

const originals: unique symbol = Symbol("original values");

/**
 * A decoded record keeps the original form of its clamped integers and zoned times, by property.
 * They are copied with the record when it is spread, and each applies for as long as the property
 * has the value that was read.
 */
interface WithOriginals {
  [originals]?: Readonly<
    Record<string, { readonly read: unknown; readonly form: bigint | string }>
  >;
}

/**
 * Returns a copy of a record that writes its own times in UTC, for comparing instants. Nested
 * records are not changed.
 */
export function inUtc<T extends object>(value: T): T {
  const kept = Object.entries((value as WithOriginals)[originals] ?? {});
  const integers = kept.filter(([, { form }]) => typeof form === "bigint");
  return { ...value, [originals]: Object.fromEntries(integers) };
}

/** Decodes and encodes an object. Field names match case-insensitively, as in Go. */
export function record<T>(typeName: string, table: FieldTable<T>): RecordKind<T> {
  const fields = Object.entries<Field<unknown>>(table).map(([key, each]) => ({ key, ...each }));
  const byName = new Map(fields.map((each) => [each.name.toLowerCase(), each]));
  const zero = Object.fromEntries(fields.map(({ key, kind }) => [key, kind.zero]));
  // Copying an object that has all the properties is much faster than adding them one by one.
  const blank = Object.fromEntries(fields.map(({ name }) => [name, undefined]));
  return {
    zero: zero as T,
    typeName,
    read(value, state): T {
      if (!(value instanceof Map)) {
        return value === null ? this.zero : refusedType(value, state, this);
      }
      const map: JsonMap = value;
      const filled: Record<string, unknown> & WithOriginals = { ...zero };
      for (const [name, each] of map) {
        const found = byName.get(name) ?? byName.get(name.toLowerCase());
        if (found === undefined) {
          if (state.isStrict) {
            state.refuse(`json: unknown field ${goQuote(name)}`);
          }
        } else if (each !== null) {
          const read = state.inside(found.name, false, () => found.kind.read(each, state));
          filled[found.key] = read;
          keepOriginal(filled, found.key, read, found.kind.original?.(each));
        }
      }
      return filled as T;
    },
    write(value): object {
      const json: Record<string, unknown> = { ...blank };
      const kept = (value as WithOriginals)[originals];
      for (const { key, name, kind, omitsEmpty } of fields) {
        const each = value[key as keyof T];
        const isEmpty = each === kind.zero || (Array.isArray(each) && each.length === 0);
        const original = kept?.[key];
        if (original !== undefined && each === original.read) {
          const { form } = original;
          json[name] = typeof form === "bigint" ? exactInteger(form) : form;
        } else if (!omitsEmpty || !isEmpty) {
          json[name] = written(kind, each);
        }
      }
      return json;
    },
  };
}

/** A signed 64-bit integer that has this type name in Go. */
export function integerKind(typeName: string): Kind<number> {
  return numberKind(typeName, -(1n << 63n), (1n << 63n) - 1n);
}

function keepOriginal(
  to: WithOriginals,
  key: string,
  read: unknown,
  form: bigint | string | null = null,
): void {
  if (form !== null) {
    to[originals] = { ...to[originals], [key]: { read, form } };
  }
}

function clamped(value: bigint): number {
  return Math.min(Math.max(Number(value), Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER);
}

function numberKind(typeName: string, min: bigint, max: bigint): Kind<number> {
  const exact = bigintKind(typeName, min, max);
  return {
    zero: 0,
    typeName,
    read(value, state): number {
      if (typeof value === "number" && value >= min && value <= max) {
        return value;
      }
      return clamped(exact.read(value, state));
    },
    original: (source) => (typeof source === "bigint" ? source : null),
  };
}

function bigintKind(typeName: string, min: bigint, max: bigint): Kind<bigint> {
  return {
    zero: 0n,
    typeName,
    read(value, state): bigint {
      const isWhole = typeof value === "number" || typeof value === "bigint";
      if (isWhole && value >= min && value <= max) {
        return BigInt(value);
      }
      if (isWhole || value instanceof JsonDecimal) {
        state.refuseType(value, typeName, `number ${asWritten(value)}`);
        return 0n;
      }
      return refusedType(value, state, this);
    },
    write: exactInteger,
  };
}

function written<T>(kind: Kind<T>, value: T): unknown {
  return kind.write === undefined ? value : kind.write(value);
}

function refusedType<T>(value: JsonValue, state: DecodeState, kind: Kind<T>): T {
  state.refuseType(value, kind.typeName);
  return kind.zero;
}

/** Names a value's type for an error message. */
function nameOf(value: JsonValue): string {
  if (value instanceof JsonDecimal) {
    return "number";
  }
  if (value instanceof Map) {
    return "object";
  }
  if (Array.isArray(value)) {
    return "array";
  }
  return typeof value === "boolean" ? "bool" : typeof value === "bigint" ? "number" : typeof value;
}

/** The value's JSON source, without whitespace. */
function asWritten(value: JsonValue): string {
  if (value instanceof JsonDecimal) {
    return value.text;
  }
  if (typeof value === "bigint") {
    return value.toString();
  }
  if (value instanceof Map) {
    const map: JsonMap = value;
    return `{${[...map].map(([key, each]) => `${JSON.stringify(key)}:${asWritten(each)}`).join(",")}}`;
  }
  if (Array.isArray(value)) {
    const entries: readonly JsonValue[] = value;
    return `[${entries.map(asWritten).join(",")}]`;
  }
  return JSON.stringify(value);
}
