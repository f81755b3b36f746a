// Interns queue group names, so that two subscriptions are in the same group if they point to the
// same record. Cluster and account names use these records too.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";

@unmanaged
export class QueueName {
  next: u32;
  hash: u32;
  users: u32;
  /**
   * The group's index in the match being compiled, and the compilation for which that index is
   * valid.
   */
  group: u32;
  compilation: u32;
  /** The sequence number of the last message from a link that named this group. */
  namedBy: u32;
  /**
   * The number of the last subscription list for which this group was advertised
   * (initial-interest.ts).
   */
  advertisedIn: u32;
  /** The address of the account that has this name on links, or 0. */
  account: usize;
  length: u32;
  // then the bytes
}

const names: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

export function queueBytes(name: QueueName): usize {
  return changetype<usize>(name) + offsetof<QueueName>();
}

/** Returns the name's record, or null if the name is not in use. */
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

/** Interns the name and increments its reference count. Returns null when out of memory. */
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
  name.account = 0;
  name.length = <u32>length;
  memory.copy(queueBytes(name), start, length);
  link(names, hash, record, offsetof<QueueName>("next"));
  if (wantsGrowth(names)) {
    grow(names, offsetof<QueueName>("next"), offsetof<QueueName>("hash"));
  }
  return name;
}

export function releaseQueueName(name: QueueName): void {
  if (--name.users > 0) {
    return;
  }
  unlink(names, name.hash, changetype<usize>(name), offsetof<QueueName>("next"));
  free(changetype<usize>(name), offsetof<QueueName>() + <usize>name.length);
}

/** `_midge_s` and `_standby`: the first and the last eight bytes of `_midge_standby`. */
const STANDBY_START: u64 = 0x735f656764696d5f;
const STANDBY_END: u64 = 0x7962646e6174735f;
export const STANDBY_LENGTH: u32 = 14;

/** See delivery/standby.ts. A longer name stands for an inbox behind a leaf node. */
export function isStandbyName(name: QueueName | null): bool {
  return (
    name != null &&
    name.length >= STANDBY_LENGTH &&
    load<u64>(queueBytes(name)) == STANDBY_START &&
    load<u64>(queueBytes(name), STANDBY_LENGTH - 8) == STANDBY_END
  );
}
