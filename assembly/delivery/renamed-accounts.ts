// Who asks is told to services in a header. Its account may have another name at our hub: there the header names that one.
// What a leaf node or hub says there of itself, its session has to see.
//
//   Nats-Request-Info: {...,"acc":"A",...}

import { FLAG_SYSTEM, Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { equalBytes } from "../memory/copy";
import { Account } from "../subject/account";
import {
  accountNamed,
  giveQueueName,
  QueueName,
  queueBytes,
  takeQueueName,
} from "../subject/queue-name";
import { KIND_HUB, KIND_LEAF } from "./hops";
import { message } from "./message";

const KEY_BYTES: usize = 19;
const ACCOUNT_BYTES: usize = 7;
// A line end with "Nats-Request-Info:", and "\"acc\":\"".
const key: usize = memory.data<u8>([
  10, 78, 97, 116, 115, 45, 82, 101, 113, 117, 101, 115, 116, 45, 73, 110, 102, 111, 58,
]);
const account: usize = memory.data<u8>([34, 97, 99, 99, 34, 58, 34]);
const QUOTE: u8 = 34;
const LINE_FEED: u8 = 10;

/** How many accounts have another name there. */
let renamed: u32 = 0;

/** What the hub calls the account, as it stands in JSON; length 0: the same. */
export function nameBeyond(known: Account, name: usize, length: u32): void {
  const before = known.beyond;
  if (before != null) {
    giveQueueName(before);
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
  // The copy that the hub is sent, 0 without one, and what stood in the message before.
  copy: usize;
  copySize: usize;
  payload: usize;
  payloadLength: u32;
  headerLength: u32;
}

const renaming: Renaming = changetype<Renaming>(memory.data(offsetof<Renaming>(), 8));

/** Where the text begins in a range that holds it whole; 0 when it does not. */
function find(start: usize, end: usize, text: usize, length: usize): usize {
  const first = load<u8>(text);
  for (let place = start; place + length <= end; place++) {
    if (load<u8>(place) == first && equalBytes(place, text, length)) {
      return place;
    }
  }
  return 0;
}

/** The rarest letter of the key, and where it stands there. */
const RARE: u8 = 113;
const BEFORE_RARE: usize = 8;

/** Whether a request of this link tells who asks; the system account may speak for others. Looks up to 16 bytes behind the block. */
export function claimsRequester(slot: Slot, block: usize, length: usize): bool {
  if ((slot.kind != KIND_LEAF && slot.kind != KIND_HUB) || slot.flags & FLAG_SYSTEM) {
    return false;
  }
  const end = block + length;
  for (let place = block; place + KEY_BYTES <= end; place += 16) {
    let mask = i8x16.bitmask(i8x16.eq(v128.load(place + BEFORE_RARE), i8x16.splat(RARE)));
    while (mask != 0) {
      const at = place + <usize>ctz(mask);
      if (at + KEY_BYTES <= end && equalBytes(at, key, KEY_BYTES)) {
        return true;
      }
      mask &= mask - 1;
    }
  }
  return false;
}

/** Where the account's name begins in the header; 0 without one. */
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
  const place = find(line, stop, account, ACCOUNT_BYTES);
  return place == 0 ? 0 : place + ACCOUNT_BYTES;
}

/** Until endRenaming the message is what this link is sent. */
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
