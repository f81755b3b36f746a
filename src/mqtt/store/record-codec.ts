// Describes the records of the session log, so that one description gives their type, their
// MessagePack form and their validation. A record is an array of its fields in the order of the
// description. Fields may be appended; readers ignore unknown ones.

import { Encoder } from "@msgpack/msgpack";
import { bytesAsLatin1, textOfLatin1 } from "../../base/latin1-text.ts";
import { RecordInput } from "./record-input.ts";

export interface Codec<Value> {
  write(value: Value): unknown;
  /** Reads the next value. Throws if it has another form. */
  read(input: RecordInput): Value;
}

export type ValueOf<Of> = Of extends Codec<infer Value> ? Value : never;
type Fields<Of> = { readonly [Name in keyof Of]: ValueOf<Of[Name]> };
type Variants<Shapes> = {
  [Kind in keyof Shapes]: { readonly kind: Kind } & Fields<Shapes[Kind]>;
}[keyof Shapes];
type Shape = Readonly<Record<string, Codec<unknown>>>;

/** Returns a codec for numbers or booleans, which MessagePack stores as they are. */
export function plain<Value>(isValid: (stored: unknown) => stored is Value): Codec<Value> {
  return {
    write: (value) => value,
    read: (input) => {
      const stored = input.scalar();
      if (!isValid(stored)) {
        throw new TypeError("a field has the wrong type");
      }
      return stored;
    },
  };
}

/** Text that is always valid UTF-8, such as the name of a server or user. */
export const unicode: Codec<string> = { write: (value) => value, read: (input) => input.string() };
/** Text from a packet or a message. It is stored with one character for each byte. */
export const text: Codec<string> = {
  write: bytesAsLatin1,
  read: (input) => input.string(textOfLatin1),
};
export const flag: Codec<boolean> = plain((stored) => typeof stored === "boolean");
export const count: Codec<number> = plain(
  (stored): stored is number => Number.isSafeInteger(stored) && Number(stored) >= 0,
);
export const bytes: Codec<Uint8Array> = {
  write: (value) => value,
  read: (input) => input.binary(),
};

export function listOf<Value>(item: Codec<Value>): Codec<readonly Value[]> {
  return {
    write: (values) => values.map(item.write),
    read: (input) => {
      const outer = input.enter();
      const values: Value[] = [];
      while (input.hasValue) {
        values.push(item.read(input));
      }
      input.leave(outer);
      return values;
    },
  };
}

export function orNull<Value>(inner: Codec<Value>): Codec<Value | null> {
  return {
    write: (value) => (value === null ? null : inner.write(value)),
    read: (input) => (input.takeNull() ? null : inner.read(input)),
  };
}

/**
 * Returns a codec for a field that was appended to a record, and that earlier releases do not
 * write.
 */
export function appended<Value>(inner: Codec<Value>): Codec<Value | undefined> {
  return {
    write: (value) => (value === undefined ? null : inner.write(value)),
    read: (input) => (!input.hasValue || input.takeNull() ? undefined : inner.read(input)),
  };
}

/**
 * Reads the fields of a record into an object literal, in the order of its description. That is
 * several times faster than setting them by name, so the most frequent records have such a
 * function.
 */
type FieldReader<Value> = (input: RecordInput) => Value;

/** Returns a function that adds the fields of a record to an object. */
function readerOf(shape: Shape): (input: RecordInput, value: Record<string, unknown>) => unknown {
  const fields = Object.entries(shape).map(([name, codec]) => ({ name, codec }));
  return (input, value) => {
    for (const { name, codec } of fields) {
      value[name] = codec.read(input);
    }
    return value;
  };
}

export function record<Of extends Shape>(
  shape: Of,
  readFields?: FieldReader<Fields<Of>>,
): Codec<Fields<Of>> {
  const fields = Object.entries(shape).map(([name, codec]) => ({ name, codec }));
  const readByName = readerOf(shape);
  return {
    write: (value) => fields.map(({ name, codec }) => codec.write(value[name])),
    read: (input) => {
      const outer = input.enter();
      const value = readFields?.(input) ?? (readByName(input, {}) as Fields<Of>);
      input.leave(outer);
      return value;
    },
  };
}

/** A variant is stored as a record that begins with the name of its kind. */
export function variants<Shapes extends Readonly<Record<string, Shape>>>(
  shapes: Shapes,
  readers: { readonly [Kind in keyof Shapes]?: FieldReader<Variants<Pick<Shapes, Kind>>> } = {},
): Codec<Variants<Shapes>> {
  const codecs = new Map<unknown, Codec<unknown>>(
    Object.entries(shapes).map(([kind, shape]) => {
      const { write } = record({ kind: unicode, ...shape });
      const readByName = readerOf(shape);
      return [kind, { write, read: readers[kind] ?? ((input) => readByName(input, { kind })) }];
    }),
  );
  const codecOf = (kind: unknown): Codec<unknown> => {
    const codec = codecs.get(kind);
    if (codec === undefined) {
      throw new TypeError("unknown kind of record");
    }
    return codec;
  };
  return {
    write: (value) => codecOf(value.kind).write(value),
    read: (input) => {
      const outer = input.enter();
      const value = codecOf(input.string()).read(input) as Variants<Shapes>;
      input.leave(outer);
      return value;
    },
  };
}

const encoder: Encoder = new Encoder();

export function encode<Value>(codec: Codec<Value>, value: Value): Uint8Array {
  return encoder.encode(codec.write(value));
}

/**
 * Returns null if the bytes are not such a record. Any client of the account may have published
 * them.
 */
export function decode<Value>(codec: Codec<Value>, stored: Uint8Array): Value | null {
  try {
    const input = new RecordInput(stored);
    const value = codec.read(input);
    return input.isAtEnd ? value : null;
  } catch {
    return null;
  }
}
