// Describes a binary format once for both directions. A record is its fields in the order of its
// table, so that order is part of the format on disk and on the wire.

import { assert } from "../base/assert.ts";
import { nameOfStored, storedName } from "../base/latin1-text.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";

export interface Codec<T> {
  write(writer: VarintWriter, value: T): void;
  /** Invalid input sets `reader.isBroken`, and the result is then meaningless. */
  read(reader: VarintReader): T;
}

export type FieldCodecs<T> = { readonly [Key in keyof Required<T>]: Codec<T[Key]> };

/** For each kind, the byte that identifies it and the fields that follow. */
type VariantCodecs<T extends { readonly kind: string }> = {
  readonly [One in T as One["kind"]]: readonly [number, FieldCodecs<Omit<One, "kind">>];
};

const version = 1;

/** Writes the version byte and the value. */
export function encode<T>(codec: Codec<T>, value: T): Uint8Array {
  const writer = new VarintWriter();
  writer.byte(version);
  codec.write(writer, value);
  return writer.bytes.slice();
}

/** Returns null for malformed bytes or those of a later version. */
export function decode<T>(codec: Codec<T>, encoded: Uint8Array): T | null {
  const reader = new VarintReader(encoded);
  const value = reader.byte() === version ? codec.read(reader) : null;
  return reader.isBroken || !reader.isAtEnd ? null : value;
}

export const number: Codec<number> = {
  write: (writer, value) => writer.number(value),
  read: (reader) => reader.number(),
};

/**
 * A limit of up to 64 bits. Any value from 2^53 - 1 on means "no limit", and is written and read as
 * that number.
 */
export const limit: Codec<number> = {
  write: (writer, value) => writer.number(Math.min(value, Number.MAX_SAFE_INTEGER)),
  read: (reader) => {
    // Earlier releases wrote larger values, so their logs may contain them.
    let value = 0;
    for (let shift = 0, byte = 0x80; byte >= 0x80 && !reader.isBroken; shift += 7) {
      byte = reader.byte();
      value += (byte & 0x7f) * 2 ** shift;
      reader.isBroken ||= shift > 63;
    }
    return Math.min(value, Number.MAX_SAFE_INTEGER);
  },
};

export const flag: Codec<boolean> = {
  write: (writer, value) => writer.byte(value ? 1 : 0),
  read: (reader) => reader.byte() === 1,
};

export const bytes: Codec<Uint8Array> = {
  write: (writer, value) => writer.range(value, 0, value.length),
  read: (reader) => reader.range().slice(),
};

/** A text that does not match `pattern` is invalid. */
export function text<T extends string>(pattern?: RegExp): Codec<T> {
  return {
    write: (writer, value) => writer.text(value),
    read: (reader) => {
      const value = reader.text();
      reader.isBroken ||= pattern?.test(value) === false;
      return value as T;
    },
  };
}

/** The name of an account, server, cluster, tag or domain. */
export const configuredName: Codec<string> = {
  write: (writer, value) => writer.text(storedName(value)),
  read: (reader) => nameOfStored(reader.text()),
};

export function list<T>(item: Codec<T>): Codec<readonly T[]> {
  return {
    write: (writer, values) => {
      writer.number(values.length);
      for (const value of values) {
        item.write(writer, value);
      }
    },
    read: (reader) => {
      const values: T[] = [];
      for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
        values.push(item.read(reader));
      }
      return values;
    },
  };
}

/** A list that was added at the end of a format. It is empty in data that was written before. */
export function appendedList<T>(item: Codec<T>): Codec<readonly T[]> {
  const { write, read } = list(item);
  return { write, read: (reader) => (reader.isAtEnd ? [] : read(reader)) };
}

/** A last field that may be absent. Without it, the bytes are those of earlier releases. */
export function trailing<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write: (writer, value) => value !== undefined && codec.write(writer, value),
    read: (reader) => (reader.isAtEnd ? undefined : codec.read(reader)),
  };
}

export function nullable<T>(codec: Codec<T>): Codec<T | null> {
  return {
    write: (writer, value) => {
      flag.write(writer, value !== null);
      if (value !== null) {
        codec.write(writer, value);
      }
    },
    read: (reader) => (flag.read(reader) ? codec.read(reader) : null),
  };
}

export function record<T>(fields: FieldCodecs<T>): Codec<T> {
  const keys = Object.keys(fields) as (keyof T)[];
  return {
    write: (writer, value) => {
      for (const key of keys) {
        fields[key].write(writer, value[key]);
      }
    },
    read: (reader) => Object.fromEntries(keys.map((key) => [key, fields[key].read(reader)])) as T,
  };
}

export function variants<T extends { readonly kind: string }>(table: VariantCodecs<T>): Codec<T> {
  const rows = Object.entries(table) as [string, readonly [number, FieldCodecs<object>]][];
  const all = rows.map(([kind, [tag, fields]]) => ({ kind, tag, codec: record<object>(fields) }));
  return {
    write: (writer, value) => {
      const variant = all.find(({ kind }) => kind === value.kind);
      assert(variant !== undefined, "every kind has a codec");
      writer.byte(variant.tag);
      variant.codec.write(writer, value);
    },
    read: (reader) => {
      const wanted = reader.byte();
      const variant = all.find(({ tag }) => tag === wanted);
      reader.isBroken ||= variant === undefined;
      return { kind: variant?.kind, ...variant?.codec.read(reader) } as T;
    },
  };
}
