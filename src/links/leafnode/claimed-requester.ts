// What the other side of a leaf node's link says of who asks: it speaks for the account of the link, and for no other. Whether a
// link is believed, it does not know.

import { concatBytes } from "../../base/bytes.ts";
import { type JsonObject, parseJsonObject } from "../../base/decode.ts";
import { goJson } from "../../base/go-json.ts";
import { requestInfoHeader } from "../../broker/imports/request-info.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();
const key: Uint8Array = encoder.encode(`${requestInfoHeader}:`);
const lineFeed = 0x0a;
/** Of a longer one nothing is kept: written anew it might be several times as long. */
const maxClaimBytes = 32 * 1024;

/** The block with one such line at most, which names this account. A line feed alone ends a line too, as for some clients. */
export function withAccountOfLink(block: Uint8Array, account: string): Uint8Array {
  const kept: Uint8Array[] = [];
  let from = 0;
  for (let start = block.indexOf(lineFeed) + 1; start > 0; ) {
    const next = block.indexOf(lineFeed, start) + 1;
    if (key.every((byte, offset) => block[start + offset] === byte)) {
      const end = next === 0 ? block.length : next;
      kept.push(block.subarray(from, start));
      if (from === 0) {
        const info = { ...claimed(block.subarray(start + key.length, end)), acc: account };
        kept.push(encoder.encode(`${requestInfoHeader}: ${goJson(info)}\r\n`));
      }
      from = end;
    }
    start = next;
  }
  return from === 0 ? block : concatBytes([...kept.filter(hasBytes), block.subarray(from)]);
}

function hasBytes({ length }: Uint8Array): boolean {
  return length > 0;
}

/** Some readers take `ACC` for `acc`. Nothing that servers tell is nested, and nesting may be too deep to be written. */
function claimed(value: Uint8Array): JsonObject {
  const parsed = value.length > maxClaimBytes ? null : parseJsonObject(decoder.decode(value));
  const fields = Object.entries(parsed?.ok ? parsed.value : {});
  return Object.fromEntries(
    fields.filter(([name, one]) => (name === "acc" || !/^acc$/i.test(name)) && isFlat(one)),
  );
}

function isFlat(value: unknown): boolean {
  return Array.isArray(value)
    ? value.every((one) => typeof one === "string")
    : typeof value !== "object";
}
