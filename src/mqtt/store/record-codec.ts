// Describes the records of the session log, so that one description gives their type, their
// MessagePack form and their validation. A record is an array of its fields in the order of the
// description. Fields may be appended; readers ignore unknown ones.

import { Decoder, Encoder } from "@msgpack/msgpack";
import { bytesAsLatin1, textOfLatin1 } from "../../base/latin1-text.ts";

export interface Codec<Value> {
  write(value: Value): unknown;
  /** Throws if the stored value has another form. */
  read(stored: unknown): Value;
}

export type ValueOf<Of> = Of extends Codec<infer Value> ? Value : never;
type Fields<Of> = { readonly [Name in keyof Of]: ValueOf<Of[Name]> };
type Variants<Shapes> = {
  [Kind in keyof Shapes]: { readonly kind: Kind } & Fields<Shapes[Kind]>;
}[keyof Shapes];
type Shape = Readonly<Record<string, Codec<unknown>>>;

/** Returns a codec for values that MessagePack stores as they are. */
export function plain<Value>(isValid: (stored: unknown) => stored is Value): Codec<Value> {
  return {
    write: (value) => value,
    read: (stored) => {
      if (!isValid(stored)) {
        throw new TypeError("a field has the wrong type");
      }
      return stored;
    },
  };
}

/** Text that is always valid UTF-8, such as the name of a server or user. */
export const unicode: Codec<string> = plain((stored) => typeof stored === "string");
/** Text from a packet or a message. It is stored with one character for each byte. */
export const text: Codec<string> = {
  write: bytesAsLatin1,
  read: (stored) => textOfLatin1(unicode.read(stored)),
};
export const flag: Codec<boolean> = plain((stored) => typeof stored === "boolean");
export const count: Codec<number> = plain(
  (stored): stored is number => Number.isSafeInteger(stored) && Number(stored) >= 0,
);
const list: Codec<readonly unknown[]> = plain(Array.isArray);
const view: Codec<Uint8Array> = plain((stored) => stored instanceof Uint8Array);
/** The bytes are copied, so that keeping them does not keep the whole entry. */
export const bytes: Codec<Uint8Array> = {
  write: view.write,
  read: (stored) => new Uint8Array(view.read(stored)),
};

export function listOf<Value>(item: Codec<Value>): Codec<readonly Value[]> {
  return {
    write: (values) => values.map(item.write),
    read: (stored) => list.read(stored).map(item.read),
  };
}

export function orNull<Value>(inner: Codec<Value>): Codec<Value | null> {
  return {
    write: (value) => (value === null ? null : inner.write(value)),
    read: (stored) => (stored === null ? null : inner.read(stored)),
  };
}

/**
 * Returns a codec for a field that was appended to a record, and that earlier releases do not
 * write.
 */
export function appended<Value>(inner: Codec<Value>): Codec<Value | undefined> {
  return {
    write: (value) => (value === undefined ? null : inner.write(value)),
    read: (stored) => (stored === undefined || stored === null ? undefined : inner.read(stored)),
  };
}

export function record<Of extends Shape>(shape: Of): Codec<Fields<Of>> {
  const fields = Object.entries(shape).map(([name, codec]) => ({ name, codec }));
  return {
    write: (value) => fields.map(({ name, codec }) => codec.write(value[name])),
    read: (stored) => {
      const items = list.read(stored);
      const value: Record<string, unknown> = {};
      for (const [at, { name, codec }] of fields.entries()) {
        value[name] = codec.read(items[at]);
      }
      return value as Fields<Of>;
    },
  };
}

/** A variant is stored as a record that begins with the name of its kind. */
export function variants<Shapes extends Readonly<Record<string, Shape>>>(
  shapes: Shapes,
): Codec<Variants<Shapes>> {
  const codecs = new Map<unknown, Codec<unknown>>(
    Object.entries(shapes).map(([kind, shape]) => [kind, record({ kind: unicode, ...shape })]),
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
    read: (stored) => codecOf(list.read(stored)[0]).read(stored) as Variants<Shapes>,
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
    return codec.read(
      new Decoder({ maxArrayLength: stored.length, maxMapLength: 0 }).decode(stored),
    );
  } catch {
    return null;
  }
}
