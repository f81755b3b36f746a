// Derives a stream's identity from its creation time, to distinguish it from a later stream with the same name. Mirrors and
// sources store it with their position, because a sequence is only meaningful for one identity.

import { goTime } from "../../../formats/go-time.ts";
import type { HashOf } from "./source-header.ts";

/** In a request, the expected identity, or "" for any. In a response, the actual identity. */
export const identityHeader = "Nats-Stream-Identity";
/** In a request, the last sequence that the requester has taken. In an error response, the stream's last sequence. */
export const lastSequenceHeader = "Nats-Last-Stream";

export function streamIdentity(createdNanos: bigint, hashOf: HashOf): string {
  return hashOf(goTime(createdNanos));
}
