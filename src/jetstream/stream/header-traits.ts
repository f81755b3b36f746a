// Determines the properties of a message's headers that decide how it expires. The index of a
// remote object stores them, so that expiry needs no download.

import { utf8Text } from "../../base/bytes.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { neverExpires, parseTtl } from "./publish/message-ttl.ts";
import { NatsHeaders, natsHeader } from "./publish/nats-headers.ts";

/** Flags for a message's headers. They are part of the object format, which has space for four. */
export const headerTrait = {
  /** The message has `Nats-TTL: never`. */
  neverExpires: 1,
  /** The message is a server-generated marker or the purge marker of a key-value key. */
  isMarker: 2,
} as const;

const purged = "PURGE";
const headers: NatsHeaders = new NatsHeaders();

/**
 * Like `headerTraitsOf` for a described message, whose headers may have to be read. Throws
 * UnreadableError.
 */
export function describedTraitsOf(store: MessageStore, message: MessageView): number {
  if (message.headerLength === 0 || !message.hasContent || message.recordsEnd > 0) {
    return headerTraitsOf(message);
  }
  const whole = new MessageView();
  return store.read(message.sequence, whole) ? headerTraitsOf(whole) : 0;
}

/**
 * Takes a message that was read, or a described remote one, and returns a bit set of `headerTrait`
 * values.
 */
export function headerTraitsOf(message: MessageView): number {
  if (message.headerLength === 0) {
    return 0;
  }
  if (!message.hasContent) {
    return message.headerTraits;
  }
  headers.read(message.bytes, message.headerStart, message.headerLength);
  const isKept =
    headers.has(natsHeader.ttl) && parseTtl(headers.text(natsHeader.ttl)) === neverExpires;
  const operation = headers.value(natsHeader.keyValueOperation);
  const isMarker =
    headers.hasValue(natsHeader.markerReason) ||
    (operation !== null && utf8Text(operation) === purged);
  return (isKept ? headerTrait.neverExpires : 0) | (isMarker ? headerTrait.isMarker : 0);
}
