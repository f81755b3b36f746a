// Names, each kept once: two subscriptions are in one group when they point at the same name. Clusters and accounts are named
// by such records, too.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { Account } from "./account";

@unmanaged
export class QueueName {
  next: u32;
  hash: u32;
  users: u32;
  /** While one match is compiled: which group of it this is, and for which compilation that holds. */
  group: u32;
  compilation: u32;
  /** The last message from a link that named this group. */
  namedBy: u32;
  /** The last list of subscriptions in which a link was told of this group. */
  advertisedIn: u32;
  /** The account that links call by this name, or null. */
  account: Account | null;
  length: u32;
  // then the bytes
}

const names: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

export function queueBytes(name: QueueName): usize {
  return changetype<usize>(name) + offsetof<QueueName>();
}

/** The name's record, or null when nobody uses it. */
export function findQueueName(start: usize, length: usize): QueueName | null {
  const hash = hashBytes(start, length, 1);
  let record: usize = load<u32>(headOf(names, hash));
  while (record != 0) {
    const name = changetype<QueueName>(record);
    if (
      name.hash == hash &&
      name.length == <u32>length &&
      equalBytes(queueBytes(name), start, length)
    ) {
      return name;
    }
    record = name.next;
  }
  return null;
}

/** The name's one record, used once more; null when memory is out. */
export function takeQueueName(start: usize, length: usize): QueueName | null {
  const known = findQueueName(start, length);
  if (known != null) {
    known.users++;
    return known;
  }
  const record = alloc(offsetof<QueueName>() + length);
  if (record == 0) {
    return null;
  }
  const name = changetype<QueueName>(record);
  const hash = hashBytes(start, length, 1);
  name.hash = hash;
  name.users = 1;
  name.group = 0;
  name.compilation = 0;
  name.namedBy = 0;
  name.advertisedIn = 0;
  name.account = null;
  name.length = <u32>length;
  memory.copy(queueBytes(name), start, length);
  link(names, hash, record, offsetof<QueueName>("next"));
  if (wantsGrowth(names)) {
    grow(names, offsetof<QueueName>("next"), offsetof<QueueName>("hash"));
  }
  return name;
}

/** The account that links call so, or null. */
export function accountNamed(start: usize, length: usize): Account | null {
  const name = findQueueName(start, length);
  return name == null ? null : name.account;
}

export function giveQueueName(name: QueueName): void {
  if (--name.users > 0) {
    return;
  }
  unlink(names, name.hash, changetype<usize>(name), offsetof<QueueName>("next"));
  free(changetype<usize>(name), offsetof<QueueName>() + <usize>name.length);
}
