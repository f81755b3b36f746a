// A reply that says by which gateway answers to it go back, as it is written between servers:
//
//   _GR_.<cluster>.<server>.<reply>       six letters each: hashes of the cluster's name and the server's id that asked

import { Slot } from "../connection/slot";
import { KIND_GATEWAY } from "./hops";
import { message } from "./message";

export const GATEWAY_REPLY: u32 = 0x5f52475f; // _GR_
const DOT: u8 = 46;
export const CLUSTER: usize = 5;
export const SERVER: usize = 12;
export const HASH_BYTES: usize = 6;
/** Up to the reply itself. */
export const WRAP_BYTES: usize = 19;

/** What replies from here begin with. */
export const own: usize = memory.data(24);
let isNamed: bool = false;

/** Both hashes with a dot between; length 0: there are no gateways. */
export function nameGateway(hashes: usize, length: u32): void {
  isNamed = length > 0;
  store<u32>(own, GATEWAY_REPLY);
  store<u8>(own, DOT, 4);
  memory.copy(own + CLUSTER, hashes, length);
  store<u8>(own, DOT, WRAP_BYTES - 1);
}

/** Whether messages may come and go by gateways. */
export function hasGateways(): bool {
  return isNamed;
}

/** How much stands before the subject itself: 0, or WRAP_BYTES. Also where there are no gateways. */
export function wrapLength(start: usize, length: usize): usize {
  const stands =
    length > WRAP_BYTES &&
    load<u32>(start) == GATEWAY_REPLY &&
    load<u8>(start, 4) == DOT &&
    load<u8>(start, SERVER - 1) == DOT &&
    load<u8>(start, WRAP_BYTES - 1) == DOT;
  return stands ? WRAP_BYTES : 0;
}

export function isWrapped(start: usize, length: usize): bool {
  return isNamed && wrapLength(start, length) != 0;
}

/** What stands before the reply on a line to this link: 0 is nothing. */
export function wrapFor(slot: Slot): usize {
  if (message.wrapped != 0) {
    return message.wrapped;
  }
  return slot.kind == KIND_GATEWAY && message.wrapsReply != 0 ? own : 0;
}
