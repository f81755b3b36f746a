// Advertises the existing interest to a new link, in slices. It walks the tables of literal
// subjects and of patterns chain by chain, and then the accounts' trie roots. If a table grows
// meanwhile, some interest is merely advertised twice.

import { Slot, slotAt } from "../connection/slot";
import { headOf } from "../memory/buckets";
import { subjectScratch } from "../memory/layout";
import { Account, firstAccount } from "./account";
import { writeSubject } from "./interest";
import {
  countFor,
  countOf,
  isFor,
  originOf,
  SOURCE_LEAF,
  SOURCE_LOCAL,
  SOURCE_SERVICE_IMPORT,
} from "./interest-weight";
import { advertisesLeafOrigin, carries, isOfAll, sourcesFor, writeLine } from "./link-advertising";
import { QueueName } from "./queue-name";
import { allEntries, SubjectEntry } from "./subject-table";
import { Subscription } from "./subscription";
import { allNodes, TrieNode } from "./trie";

const NOTHING: u32 = 0;
const LITERALS: u32 = 1;
const PATTERNS: u32 = 2;
const ROOTS: u32 = 3;

/** The number of chains or accounts visited per call. */
const SCAN_BATCH_SIZE: u32 = 4096;

/**
 * Numbers the subscription lists as they are advertised, so that each queue group is advertised
 * once per list.
 */
let lists: u32 = 0;

export function beginWalk(slot: Slot): void {
  slot.advertisePhase = LITERALS;
  slot.advertiseCursor = 0;
}

function concerns(slot: Slot, account: Account): bool {
  return isOfAll(slot) ? carries(slot, account) : slot.account == account;
}

/**
 * Advertises a service import among the subscriptions from `first` on, whose subject is in
 * `subjectScratch`.
 */
function advertiseImportGroup(slot: Slot, account: Account, first: usize, length: usize): void {
  if (slot.importGroup != null && countOf(first, null, SOURCE_SERVICE_IMPORT, null, 1) > 0) {
    writeLine(slot, account, subjectScratch, length, slot.importGroup, 1, null);
  }
}

/** Advertises all interest in one subject, whose subscriptions start at `first`. */
function advertiseList(slot: Slot, account: Account, first: usize): void {
  if (first == 0) {
    return;
  }
  const length = writeSubject(changetype<Subscription>(first));
  const sources = sourcesFor(slot);
  const namesOrigins = advertisesLeafOrigin(slot);
  let isPlainAdvertised = false;
  lists++;
  advertiseImportGroup(slot, account, first, length);
  for (let record = first; record != 0; record = changetype<Subscription>(record).next) {
    const subscription = changetype<Subscription>(record);
    const queue = subscription.queue;
    const origin: QueueName | null = namesOrigins ? originOf(subscription) : null;
    if (
      !isFor(subscription, slot, sources) ||
      (origin == null && queue == null && isPlainAdvertised)
    ) {
      continue;
    }
    const max: u32 = queue == null ? 1 : u32.MAX_VALUE;
    let weight: u32 = 1;
    if (origin != null) {
      weight = countOf(first, queue, SOURCE_LEAF, origin, max);
    } else if (queue == null) {
      isPlainAdvertised = true;
    } else if (queue.advertisedIn == lists) {
      continue;
    } else {
      queue.advertisedIn = lists;
      weight = namesOrigins
        ? countOf(first, queue, SOURCE_LOCAL, null, max)
        : countFor(first, queue, slot, sources, max);
    }
    writeLine(slot, account, subjectScratch, length, queue, weight, origin);
  }
}

function advertiseEntries(slot: Slot, chain: u32): void {
  let record: usize = load<u32>(headOf(allEntries(), chain));
  while (record != 0) {
    const entry = changetype<SubjectEntry>(record);
    if (entry.first != 0 && concerns(slot, entry.account)) {
      advertiseList(slot, entry.account, entry.first);
    }
    record = entry.next;
  }
}

/** Advertises a trie node and the chain of `*` nodes below it, which are not in the hash table. */
function advertiseNode(slot: Slot, account: Account, record: usize): void {
  let pointer = record;
  while (pointer != 0) {
    const node = changetype<TrieNode>(pointer);
    advertiseList(slot, account, node.firstHere);
    advertiseList(slot, account, node.firstTail);
    pointer = node.star;
  }
}

function advertiseNodes(slot: Slot, chain: u32): void {
  let record: usize = load<u32>(headOf(allNodes(), chain));
  while (record != 0) {
    const node = changetype<TrieNode>(record);
    // Pattern sets use the same nodes, but have no owner.
    if (node.owner != 0) {
      const account = changetype<Account>(<usize>node.owner);
      if (concerns(slot, account)) {
        advertiseNode(slot, account, record);
      }
    }
    record = node.next;
  }
}

/** Advertises the accounts' trie roots. The cursor is the id of the last account visited. */
function advertiseRoots(slot: Slot, max: u32): void {
  if (!isOfAll(slot)) {
    advertiseNode(slot, slot.account, slot.account.root);
    slot.advertisePhase = NOTHING;
    return;
  }
  let left = max;
  let account = firstAccount();
  while (account != null && left > 0) {
    if (account.id > slot.advertiseCursor) {
      if (carries(slot, account)) {
        advertiseNode(slot, account, account.root);
      }
      slot.advertiseCursor = account.id;
      left--;
    }
    account = account.nextOpen;
  }
  if (account == null) {
    slot.advertisePhase = NOTHING;
  }
}

function advertiseChains(slot: Slot): void {
  const isLiteral = slot.advertisePhase == LITERALS;
  const chains = isLiteral ? allEntries().chains : allNodes().chains;
  for (let looked: u32 = 0; looked < SCAN_BATCH_SIZE; looked++) {
    if (slot.advertiseCursor >= chains) {
      slot.advertisePhase = isLiteral ? PATTERNS : ROOTS;
      slot.advertiseCursor = 0;
      return;
    }
    if (isLiteral) {
      advertiseEntries(slot, slot.advertiseCursor);
    } else {
      advertiseNodes(slot, slot.advertiseCursor);
    }
    slot.advertiseCursor++;
  }
}

/**
 * Advertises the next slice to a link. Queued interest changes must be sent first, so that the last
 * line the link receives is correct. Returns false when everything has been advertised.
 */
export function advertiseMore(index: u32): bool {
  const slot = slotAt(index);
  if (slot.advertisePhase == ROOTS) {
    advertiseRoots(slot, SCAN_BATCH_SIZE);
  } else if (slot.advertisePhase != NOTHING) {
    advertiseChains(slot);
  }
  return slot.advertisePhase != NOTHING;
}
