// Advertises the existing interest to a new link, in slices. It walks the tables of literal
// subjects and of patterns chain by chain, and then the accounts' trie roots. If a table grows
// meanwhile, some interest is merely advertised twice.

import { Slot, slotAt } from "../connection/slot";
import { headOf } from "../memory/buckets";
import { subjectScratch } from "../memory/layout";
import { Account, firstAccount } from "./account";
import { writeSubject } from "./interest";
import {
  countOf,
  isFor,
  originOf,
  SOURCE_LEAF,
  SOURCE_LOCAL,
  SOURCE_SERVICE_IMPORT,
  sourceOf,
  weightOf,
} from "./interest-weight";
import { advertisesLeafOrigin, carries, isOfAll, sourcesFor, writeLine } from "./link-advertising";
import { MIXED_ORIGINS, QueueName } from "./queue-name";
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

/** Sums the weights of all queue groups of a list in one pass, because it may have thousands. */
function weighGroups(slot: Slot, first: usize): void {
  const sources = sourcesFor(slot);
  const namesOrigins = advertisesLeafOrigin(slot);
  lists++;
  for (let record = first; record != 0; record = changetype<Subscription>(record).next) {
    const subscription = changetype<Subscription>(record);
    const queue = subscription.queue;
    if (queue == null || !isFor(subscription, slot, sources)) {
      continue;
    }
    const origin = namesOrigins ? changetype<usize>(originOf(subscription)) : 0;
    if (queue.advertisedIn != lists) {
      queue.advertisedIn = lists;
      queue.weight = 0;
      queue.leafWeight = 0;
    }
    if (origin != 0) {
      const isSame = queue.leafWeight == 0 || queue.leafOrigin == origin;
      queue.leafOrigin = isSame ? origin : MIXED_ORIGINS;
      queue.leafWeight += weightOf(subscription);
    } else if (!namesOrigins || sourceOf(subscription) == SOURCE_LOCAL) {
      queue.weight += weightOf(subscription);
    }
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
  weighGroups(slot, first);
  advertiseImportGroup(slot, account, first, length);
  for (let record = first; record != 0; record = changetype<Subscription>(record).next) {
    const subscription = changetype<Subscription>(record);
    const queue = subscription.queue;
    const origin: QueueName | null = namesOrigins ? originOf(subscription) : null;
    if (
      !isFor(subscription, slot, sources) ||
      (origin == null && (queue == null ? isPlainAdvertised : queue.advertisedIn != lists))
    ) {
      continue;
    }
    let weight: u32 = 1;
    if (queue == null) {
      isPlainAdvertised = isPlainAdvertised || origin == null;
    } else if (origin == null) {
      queue.advertisedIn = 0;
      weight = queue.weight;
    } else {
      weight =
        queue.leafOrigin == MIXED_ORIGINS
          ? countOf(first, queue, SOURCE_LEAF, origin, u32.MAX_VALUE)
          : queue.leafWeight;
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
