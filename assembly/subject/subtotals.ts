// Keeps the summed weights of a list's subscriptions, by queue group and party, so that counting a
// group does not walk the list. The first subscription of a list is in no subtotal, because most
// subjects have no other.

import { alloc, free } from "../memory/arena";
import { Buckets, grow, headOf, link, makeBuckets, unlink, wantsGrowth } from "../memory/buckets";
import { QueueName } from "./queue-name";

/** Its members keep the list and the two names allocated. */
@unmanaged
export class Subtotal {
  next: u32;
  hash: u32;
  list: usize;
  queue: QueueName | null;
  // 16
  /** See `partyOf` in interest-weight.ts. */
  party: u32;
  /** The leaf node cluster that a route's interest represents. */
  behind: QueueName | null;
  members: u32;
  weight: u32;
}

const subtotals: Buckets = makeBuckets(memory.data(offsetof<Buckets>()));

/** The subtotals of one group have the same hash, so they are in one chain. */
function groupHash(list: usize, queue: QueueName | null): u32 {
  const mixed = (((<u64>list) << 32) | <u64>changetype<usize>(queue)) * 0x9e3779b97f4a7c15;
  return <u32>(((mixed ^ (mixed >> 32)) * 0x9e3779b97f4a7c15) >> 32);
}

function skipOtherGroups(from: usize, list: usize, queue: QueueName | null): Subtotal | null {
  let subtotal = changetype<Subtotal | null>(from);
  while (subtotal != null && (subtotal.list != list || subtotal.queue != queue)) {
    subtotal = changetype<Subtotal | null>(<usize>subtotal.next);
  }
  return subtotal;
}

export function firstSubtotal(list: usize, queue: QueueName | null): Subtotal | null {
  return skipOtherGroups(load<u32>(headOf(subtotals, groupHash(list, queue))), list, queue);
}

export function nextSubtotal(subtotal: Subtotal): Subtotal | null {
  return skipOtherGroups(subtotal.next, subtotal.list, subtotal.queue);
}

/** Returns the subtotal, which is created without members if necessary. Null when out of memory. */
export function subtotalFor(
  list: usize,
  queue: QueueName | null,
  party: u32,
  behind: QueueName | null,
): Subtotal | null {
  let known = firstSubtotal(list, queue);
  while (known != null) {
    if (known.party == party && known.behind == behind) {
      return known;
    }
    known = nextSubtotal(known);
  }
  const piece = alloc(offsetof<Subtotal>());
  if (piece == 0) {
    return null;
  }
  const made = changetype<Subtotal>(piece);
  made.hash = groupHash(list, queue);
  made.list = list;
  made.queue = queue;
  made.party = party;
  made.behind = behind;
  made.members = 0;
  made.weight = 0;
  if (wantsGrowth(subtotals)) {
    grow(subtotals, offsetof<Subtotal>("next"), offsetof<Subtotal>("hash"));
  }
  link(subtotals, made.hash, piece, offsetof<Subtotal>("next"));
  return made;
}

export function freeSubtotal(subtotal: Subtotal): void {
  unlink(subtotals, subtotal.hash, changetype<usize>(subtotal), offsetof<Subtotal>("next"));
  free(changetype<usize>(subtotal), offsetof<Subtotal>());
}
