// Rewrites the Nats-Request-Info header received over a leaf node link, so that the peer can claim only the link's own account.
// The caller decides which links need this.

import { concatBytes, utf8Bytes, utf8Text } from "../../base/bytes.ts";
import { requestInfoHeader } from "../../broker/imports/request-info.ts";
import { goJson } from "../../formats/go-json.ts";
import { type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";

const key: Uint8Array = utf8Bytes(`${requestInfoHeader}:`);
const lineFeed = 0x0a;
/** The fields of a longer header are discarded, because re-encoding could make it several times as long. */
const maxClaimBytes = 32 * 1024;

/**
 * Returns the block with at most one Nats-Request-Info line, which names this account. A bare line feed also ends a line, as it
 * does for some clients.
 */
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
        kept.push(utf8Bytes(`${requestInfoHeader}: ${goJson(info)}\r\n`));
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

/**
 * Drops other spellings of `acc`, because some parsers ignore case. Also drops nested values: servers send none, and they could
 * be too deep to encode.
 */
function claimed(value: Uint8Array): JsonObject {
  const parsed = value.length > maxClaimBytes ? null : parseJsonObject(utf8Text(value));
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
