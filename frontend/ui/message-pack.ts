// Converts a MessagePack payload to JSON for display.

import { decode } from "@msgpack/msgpack";

/**
 * The decoder allocates an array by its declared length, so this bounds the sum of those lengths.
 */
const maxDeclaredItems = 16_000_000;
const array16 = 0xdc;
const array32 = 0xdd;

/**
 * Returns null unless the bytes are exactly one value. Binary data, and numbers that JSON cannot
 * represent, become strings.
 */
export function messagePackAsJson(bytes: Uint8Array): string | null {
  const arrays = bytes.filter((byte) => byte === array16 || byte === array32).length;
  const maxArrayLength = Math.min(bytes.length, maxDeclaredItems / arrays);
  try {
    return JSON.stringify(decode(bytes, { useBigInt64: true, maxArrayLength }), displayed);
  } catch {
    return null;
  }
}

function displayed(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") {
    return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
  }
  if (value instanceof Uint8Array) {
    return `0x${Array.from(value, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  }
  return typeof value === "number" && !Number.isFinite(value) ? String(value) : value;
}
