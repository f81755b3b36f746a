// Converts between bytes and strings with one character per byte, which the twin uses internally.

import { textOfBytes, utf8Bytes } from "../../src/base/text.ts";

export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
}

export function bytesOf(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "latin1"));
}

/** Converts a string of the fabric's interface to the twin's form. */
export function inward(text: string): string {
  return textOf(utf8Bytes(text));
}

/** Converts a string of the twin to the form of the fabric's interface. */
export function outward(text: string): string {
  return textOfBytes(bytesOf(text));
}

/** Returns a copy in which every string, and every string in a list, is converted. */
export function converted<T extends object>(fields: T, convert: (text: string) => string): T {
  const one = (value: unknown): unknown => (typeof value === "string" ? convert(value) : value);
  const entries = Object.entries(fields).map(([key, value]) => [
    key,
    Array.isArray(value) ? value.map(one) : one(value),
  ]);
  return Object.fromEntries(entries);
}
