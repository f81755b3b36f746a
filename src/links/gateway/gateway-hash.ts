// Computes the six-character hash of a cluster name or server ID that routes replies across gateways. It is the same on every
// server.

import { utf8Bytes } from "../../base/bytes.ts";
import { digestToken } from "../../base/ids.ts";
import type { Crypto } from "../../ports/crypto.ts";

const length = 6;

export function gatewayHash(name: string, crypto: Pick<Crypto, "sha256">): string {
  return digestToken(crypto.sha256(utf8Bytes(name)), length);
}
