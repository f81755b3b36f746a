// Advertises the existing interest to a new link, in slices. For each of the link's accounts, it
// walks the tables of literal subjects and of patterns chain by chain, and then the trie's root. If
// a table grows meanwhile, some interest is merely advertised twice.

import { Slot, slotAt } from "../connection/slot";
import { headOf } from "../memory/buckets";
import { subjectScratch } from "../memory/layout";
import { Account, entriesOf, firstAccount, nodesOf } from "./account";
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
import {
  advertisesLeafOrigin,
  carries,
  firstLinkOfAll,
  isOfAll,
  sourcesFor,
  writeLine,
} from "./link-advertising";
import { QueueName } from "./queue-name";
import { SubjectEntry } from "./subject-table";
import { Subscription } from "./subscription";
import { TrieNode } from "./trie";

const LITERALS: u32 = 0;
const PATTERNS: u32 = 1;

/** The number of chains or accounts visited per call. */
const SCAN_BATCH_SIZE: u32 = 4096;

/**
 * Numbers the subscription lists as they are advertised, so that each queue group is advertised
 * once per list.
 */
let lists: u32 = 0;

export function beginWalk(slot: Slot): void {
  walkNext(slot, isOfAll(slot) ? firstAccount() : slot.account);
}

function walkNext(slot: Slot, account: Account | null): void {
  slot.advertiseAccount = account;
  slot.advertisePhase = LITERALS;
  slot.advertiseCursor = 0;
}

/** Moves the walks that have reached this account to the next one. Call it before closing it. */
export function skipInWalks(account: Account): void {
  for (let index = firstLinkOfAll(); index != 0; index = slotAt(index).nextAdvertising) {
    if (slotAt(index).advertiseAccount == account) {
      walkNext(slotAt(index), account.nextOpen);
    }
  }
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

function advertiseEntries(slot: Slot, account: Account, chain: u32): void {
  let record: usize = load<u32>(headOf(entriesOf(account), chain));
  while (record != 0) {
    const entry = changetype<SubjectEntry>(record);
    advertiseList(slot, account, entry.first);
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

function advertiseNodes(slot: Slot, account: Account, chain: u32): void {
  let record: usize = load<u32>(headOf(nodesOf(account), chain));
  while (record != 0) {
    advertiseNode(slot, account, record);
    record = changetype<TrieNode>(record).next;
  }
}

/** Advertises one chain of the account, or moves on to its next table or to the next account. */
function advertiseStep(slot: Slot, account: Account): void {
  if (isOfAll(slot) && !carries(slot, account)) {
    walkNext(slot, account.nextOpen);
  } else if (slot.advertisePhase == LITERALS) {
    advertiseEntries(slot, account, slot.advertiseCursor++);
    if (slot.advertiseCursor == entriesOf(account).chains) {
      slot.advertisePhase = PATTERNS;
      slot.advertiseCursor = 0;
    }
  } else {
    advertiseNodes(slot, account, slot.advertiseCursor++);
    if (slot.advertiseCursor == nodesOf(account).chains) {
      advertiseNode(slot, account, account.root);
      walkNext(slot, isOfAll(slot) ? account.nextOpen : null);
    }
  }
}

/**
 * Advertises the next slice to a link. Queued interest changes must be sent first, so that the last
 * line the link receives is correct. Returns false when everything has been advertised.
 */
export function advertiseMore(index: u32): bool {
  const slot = slotAt(index);
  for (let left = SCAN_BATCH_SIZE; left > 0 && slot.advertiseAccount != null; left--) {
    advertiseStep(slot, changetype<Account>(slot.advertiseAccount));
  }
  return slot.advertiseAccount != null;
}
