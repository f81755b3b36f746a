// Reads the body of an HTTP response up to a size limit.

import { concatBytes } from "../../base/bytes.ts";

/** Returns the whole body, or null if it is larger than `maxBytes`. */
export async function bodyWithin(response: Response, maxBytes: number): Promise<Uint8Array | null> {
  const body = await bodyPart(response, 0, maxBytes + 1);
  return body.length > maxBytes ? null : body;
}

/**
 * Returns `length` bytes of the body from `start` on, or fewer if it ends before. The rest is not
 * downloaded.
 */
export async function bodyPart(
  response: Response,
  start: number,
  length: number,
): Promise<Uint8Array> {
  const { headers } = response;
  // The runtime may decompress a body to more than its declared length.
  const isEncoded = headers.has("transfer-encoding") || headers.has("content-encoding");
  const declared = isEncoded ? null : headers.get("content-length");
  if (start === 0 && declared !== null && Number(declared) <= length) {
    return response.bytes();
  }
  const parts: Uint8Array[] = [];
  let at = 0;
  for await (const chunk of response.body ?? []) {
    if (at + chunk.length > start) {
      parts.push(chunk.subarray(Math.max(0, start - at), start + length - at));
    }
    at += chunk.length;
    if (at >= start + length) {
      break;
    }
  }
  return concatBytes(parts);
}
