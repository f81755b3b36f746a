// Computes the six-character hash of a cluster name or server ID that routes replies across gateways. It is the same on every
// server.

import { utf8Bytes } from "../../base/bytes.ts";
import type { Crypto } from "../../ports/crypto.ts";

const letters = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const length = 6;

export function gatewayHash(name: string, crypto: Pick<Crypto, "sha256">): string {
  const digest = crypto.sha256(utf8Bytes(name)).subarray(0, length);
  return Array.from(digest, (byte) => letters.charAt(byte % letters.length)).join("");
}
