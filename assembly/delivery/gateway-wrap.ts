// Defines the gateway reply prefix, which servers add to a reply subject to route the response
// back:
//
//   _GR_.<cluster>.<server>.<reply>       six characters each: hashes of the requester's cluster
//                                         name and server id

import { Slot } from "../connection/slot";
import { KIND_GATEWAY } from "./hops";
import { message } from "./message";

export const GATEWAY_REPLY: u32 = 0x5f52475f; // _GR_
const DOT: u8 = 46;
export const CLUSTER: usize = 5;
export const SERVER: usize = 12;
export const HASH_BYTES: usize = 6;
/** The length of the prefix. */
export const WRAP_BYTES: usize = 19;

/** This server's prefix. */
export const own: usize = memory.data(24);
let isNamed: bool = false;

/**
 * Sets this server's prefix from both hashes, joined by a dot. Length 0 means that there are no
 * gateways.
 */
export function nameGateway(hashes: usize, length: u32): void {
  isNamed = length > 0;
  store<u32>(own, GATEWAY_REPLY);
  store<u8>(own, DOT, 4);
  memory.copy(own + CLUSTER, hashes, length);
  store<u8>(own, DOT, WRAP_BYTES - 1);
}

/** Whether gateways are configured. */
export function hasGateways(): bool {
  return isNamed;
}

/**
 * Returns WRAP_BYTES if the subject has a gateway prefix, otherwise 0. It also works on a server
 * without gateways.
 */
export function wrapLength(start: usize, length: usize): usize {
  const hasPrefix =
    length > WRAP_BYTES &&
    load<u32>(start) == GATEWAY_REPLY &&
    load<u8>(start, 4) == DOT &&
    load<u8>(start, SERVER - 1) == DOT &&
    load<u8>(start, WRAP_BYTES - 1) == DOT;
  return hasPrefix ? WRAP_BYTES : 0;
}

export function isWrapped(start: usize, length: usize): bool {
  return isNamed && wrapLength(start, length) != 0;
}

/**
 * Returns the address of the prefix to write before the reply subject on this link, or 0 for none.
 */
export function wrapFor(slot: Slot): usize {
  if (message.wrapped != 0) {
    return message.wrapped;
  }
  return slot.kind == KIND_GATEWAY && message.wrapsReply != 0 ? own : 0;
}
