// Handles the header that identifies a requester to services. If the requester's account has
// another name on the hub, the copy sent to the hub uses that name. Requests from a leaf node or
// hub that carry the header are detected, so the session can check it.
//
//   Nats-Request-Info: {...,"acc":"A",...}

import { FLAG_SYSTEM, Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { equalBytes } from "../memory/copy";
import { maskOfByte } from "../memory/vector";
import { Account, accountNamed } from "../subject/account";
import { QueueName, queueBytes, releaseQueueName, takeQueueName } from "../subject/queue-name";
import { KIND_HUB, KIND_LEAF } from "./hops";
import { message } from "./message";

const KEY_BYTES: usize = 19;
const ACCOUNT_BYTES: usize = 7;
// A line feed followed by `Nats-Request-Info:`, and `"acc":"`.
const key: usize = memory.data<u8>([
  10, 78, 97, 116, 115, 45, 82, 101, 113, 117, 101, 115, 116, 45, 73, 110, 102, 111, 58,
]);
const account: usize = memory.data<u8>([34, 97, 99, 99, 34, 58, 34]);
const QUOTE: u8 = 34;
const LINE_FEED: u8 = 10;

/** The number of accounts that have another name on the hub. */
let renamed: u32 = 0;

/** Sets the hub's name for the account, escaped for JSON. Length 0 means the same name. */
export function setRemoteAccountName(known: Account, name: usize, length: u32): void {
  const before = known.beyond;
  if (before != null) {
    releaseQueueName(before);
    known.beyond = null;
    renamed--;
  }
  const given: QueueName | null = length == 0 ? null : takeQueueName(name, length);
  if (given != null) {
    known.beyond = given;
    renamed++;
  }
}

@unmanaged
class Renaming {
  // The copy sent to the hub (0 if there is none), and the original values to restore in `message`.
  copy: usize;
  copySize: usize;
  payload: usize;
  payloadLength: u32;
  headerLength: u32;
}

const renaming: Renaming = changetype<Renaming>(memory.data(offsetof<Renaming>(), 8));

/** Returns the address of the text within the range, or 0 if it is not found. */
function find(start: usize, end: usize, text: usize, length: usize): usize {
  const first = load<u8>(text);
  for (let pointer = start; pointer + length <= end; pointer++) {
    if (load<u8>(pointer) == first && equalBytes(pointer, text, length)) {
      return pointer;
    }
  }
  return 0;
}

/** The rarest letter of the header name, and its offset in `key`. */
const RARE: u8 = 113;
const BEFORE_RARE: usize = 8;

/**
 * Whether a request from a leaf node or hub carries Nats-Request-Info. The system account is
 * exempt, because it may act for others. Reads up to 16 bytes past the block.
 */
export function claimsRequester(slot: Slot, block: usize, length: usize): bool {
  if ((slot.kind != KIND_LEAF && slot.kind != KIND_HUB) || slot.flags & FLAG_SYSTEM) {
    return false;
  }
  const end = block + length;
  for (let pointer = block; pointer + KEY_BYTES <= end; pointer += 16) {
    let mask = inline.always(maskOfByte(pointer + BEFORE_RARE, RARE));
    while (mask != 0) {
      const at = pointer + <usize>ctz(mask);
      if (at + KEY_BYTES <= end && equalBytes(at, key, KEY_BYTES)) {
        return true;
      }
      mask &= mask - 1;
    }
  }
  return false;
}

/** Returns the address of the account name in the header, or 0 if there is none. */
function findName(): usize {
  const end = message.payload + message.headerLength;
  const line = find(message.payload, end, key, KEY_BYTES);
  if (line == 0) {
    return 0;
  }
  let stop = line + 1;
  while (stop < end && load<u8>(stop) != LINE_FEED) {
    stop++;
  }
  const pointer = find(line, stop, account, ACCOUNT_BYTES);
  return pointer == 0 ? 0 : pointer + ACCOUNT_BYTES;
}

/** Replaces `message` with the version for this link, until `endRenaming`. */
export function beginRenaming(slot: Slot): void {
  renaming.copy = 0;
  if (
    renamed == 0 ||
    slot.kind != KIND_HUB ||
    message.headerLength == 0 ||
    message.replyLength == 0
  ) {
    return;
  }
  const name = findName();
  if (name == 0) {
    return;
  }
  const end = message.payload + message.payloadLength + 2;
  let stop = name;
  while (stop < end && load<u8>(stop) != QUOTE) {
    stop++;
  }
  const known = accountNamed(name, stop - name);
  const beyond: QueueName | null = known == null ? null : known.beyond;
  if (beyond != null) {
    putName(name, stop, end, beyond);
  }
}

function putName(name: usize, stop: usize, end: usize, beyond: QueueName): void {
  const bytes: usize = end - message.payload - (stop - name) + beyond.length;
  const copy = alloc(bytes);
  if (copy == 0) {
    return;
  }
  const before = name - message.payload;
  memory.copy(copy, message.payload, before);
  memory.copy(copy + before, queueBytes(beyond), beyond.length);
  memory.copy(copy + before + beyond.length, stop, end - stop);
  renaming.copy = copy;
  renaming.copySize = bytes;
  renaming.payload = message.payload;
  renaming.payloadLength = message.payloadLength;
  renaming.headerLength = message.headerLength;
  const more = beyond.length - <u32>(stop - name);
  message.payload = copy;
  message.payloadLength += more;
  message.headerLength += more;
}

export function endRenaming(): void {
  if (renaming.copy != 0) {
    message.payload = renaming.payload;
    message.payloadLength = renaming.payloadLength;
    message.headerLength = renaming.headerLength;
    free(renaming.copy, renaming.copySize);
    renaming.copy = 0;
  }
}
