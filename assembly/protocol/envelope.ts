// Decides whether a message from a leaf node or hub exceeds the payload limit only by what a server
// added to it. Direct gets, service imports and sources add headers, and STREAM.MSG.GET encodes the
// message in base64. MQTT storage combines several messages in one. The limit applies exactly to
// all other messages.

import { Slot } from "../connection/slot";
import { KIND_HUB, KIND_LEAF } from "../delivery/hops";

/** Room for added headers, or for the JSON around an encoded message. */
const MAX_ENVELOPE_BYTES: i64 = 8192;
const API_RESPONSE = '{"type":"io.nats.jetstream.';
/** Also matches Nats-Stream-Source. */
const STREAM_HEADER = "\nNats-Stream";
const REQUEST_HEADER = "\nNats-Request-Info:";
const MQTT_PREFIX = "$MQTT.";
/** Room for a batch of small MQTT messages, or for the topics of a large one. */
const MAX_MQTT_BATCH_BYTES: i64 = 1024 * 1024;

/**
 * Whether this is a write to the MQTT streams or a read from them. Encoding can enlarge the
 * properties of a message.
 */
export function isMqttRecord(slot: Slot, subject: usize, subjectStop: usize, size: i64): bool {
  return (
    size <= 2 * <i64>slot.maxPayload + MAX_MQTT_BATCH_BYTES &&
    (slot.kind == KIND_LEAF || slot.kind == KIND_HUB) &&
    startsWith(subject, subjectStop, MQTT_PREFIX)
  );
}

/** Checks the sizes alone, so that a far larger message is rejected before it is buffered. */
export function mayBeEnveloped(slot: Slot, header: i64, size: i64): bool {
  if (slot.kind != KIND_LEAF && slot.kind != KIND_HUB) {
    return false;
  }
  const limit = <i64>slot.maxPayload;
  return header > 0
    ? size - header <= limit && size <= limit + MAX_ENVELOPE_BYTES
    : size <= limit + limit / 3 + MAX_ENVELOPE_BYTES;
}

export function isEnveloped(payload: usize, header: usize, size: usize): bool {
  if (header == 0) {
    return startsWith(payload, payload + size, API_RESPONSE);
  }
  const end = payload + header;
  for (let at = payload; at < end; at++) {
    if (startsWith(at, end, STREAM_HEADER) || startsWith(at, end, REQUEST_HEADER)) {
      return true;
    }
  }
  return false;
}

function startsWith(start: usize, end: usize, text: string): bool {
  const length = <usize>text.length;
  if (end - start < length) {
    return false;
  }
  for (let at: usize = 0; at < length; at++) {
    if (<u16>load<u8>(start + at) != load<u16>(changetype<usize>(text) + at * 2)) {
      return false;
    }
  }
  return true;
}
