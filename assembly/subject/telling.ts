// A new link is told what stood there before it came, a part at a time: the tables of literal subjects and of patterns are
// walked chain by chain, then the roots of the accounts. A table that grows meanwhile only has some things told twice.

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
import { QueueName } from "./queue-name";
import { allEntries, SubjectEntry } from "./subject-table";
import { Subscription } from "./subscription";
import { carries, isOfAll, sourcesFor, tellsApart, writeLine } from "./told-links";
import { allNodes, TrieNode } from "./trie";

const NOTHING: u32 = 0;
const LITERALS: u32 = 1;
const PATTERNS: u32 = 2;
const ROOTS: u32 = 3;

/** So many chains, or accounts, are looked at in one call. */
const PLACES_AT_ONCE: u32 = 4096;

/** Counts the lists that were told, so that each group is told once of each. */
let lists: u32 = 0;

export function beginWalk(slot: Slot): void {
  slot.toldPhase = LITERALS;
  slot.toldPlace = 0;
}

function concerns(slot: Slot, account: Account): bool {
  return isOfAll(slot) ? carries(slot, account) : slot.account == account;
}

/** Advertises a service import among the subscriptions from `first` on, whose subject is in `subjectScratch`. */
function tellImportGroup(slot: Slot, account: Account, first: usize, length: usize): void {
  if (slot.importGroup != null && countOf(first, null, SOURCE_SERVICE_IMPORT, null, 1) > 0) {
    writeLine(slot, account, subjectScratch, length, slot.importGroup, 1, null);
  }
}

/** All there is to tell of one subject: its subscriptions from `first` on. */
function tellList(slot: Slot, account: Account, first: usize): void {
  if (first == 0) {
    return;
  }
  const length = writeSubject(changetype<Subscription>(first));
  const sources = sourcesFor(slot);
  const isApart = tellsApart(slot);
  let isPlainTold = false;
  lists++;
  tellImportGroup(slot, account, first, length);
  for (let record = first; record != 0; record = changetype<Subscription>(record).next) {
    const subscription = changetype<Subscription>(record);
    const queue = subscription.queue;
    const origin: QueueName | null = isApart ? originOf(subscription) : null;
    if (!isFor(subscription, slot, sources) || (origin == null && queue == null && isPlainTold)) {
      continue;
    }
    const most: u32 = queue == null ? 1 : u32.MAX_VALUE;
    let weight: u32 = 1;
    if (origin != null) {
      weight = countOf(first, queue, SOURCE_LEAF, origin, most);
    } else if (queue == null) {
      isPlainTold = true;
    } else if (queue.toldIn == lists) {
      continue;
    } else {
      queue.toldIn = lists;
      weight = isApart
        ? countOf(first, queue, SOURCE_LOCAL, null, most)
        : countFor(first, queue, slot, sources, most);
    }
    writeLine(slot, account, subjectScratch, length, queue, weight, origin);
  }
}

function tellEntries(slot: Slot, chain: u32): void {
  let record: usize = load<u32>(headOf(allEntries(), chain));
  while (record != 0) {
    const entry = changetype<SubjectEntry>(record);
    if (entry.first != 0 && concerns(slot, entry.account)) {
      tellList(slot, entry.account, entry.first);
    }
    record = entry.next;
  }
}

/** A node, and the stars right below it: those stand in no table. */
function tellNode(slot: Slot, account: Account, record: usize): void {
  let place = record;
  while (place != 0) {
    const node = changetype<TrieNode>(place);
    tellList(slot, account, node.firstHere);
    tellList(slot, account, node.firstTail);
    place = node.star;
  }
}

function tellNodes(slot: Slot, chain: u32): void {
  let record: usize = load<u32>(headOf(allNodes(), chain));
  while (record != 0) {
    const node = changetype<TrieNode>(record);
    // Sets of patterns are such trees, too; they have no owner.
    if (node.owner != 0) {
      const account = changetype<Account>(<usize>node.owner);
      if (concerns(slot, account)) {
        tellNode(slot, account, record);
      }
    }
    record = node.next;
  }
}

/** The place is the id of the last account that was looked at. */
function tellRoots(slot: Slot, most: u32): void {
  if (!isOfAll(slot)) {
    tellNode(slot, slot.account, slot.account.root);
    slot.toldPhase = NOTHING;
    return;
  }
  let left = most;
  let account = firstAccount();
  while (account != null && left > 0) {
    if (account.id > slot.toldPlace) {
      if (carries(slot, account)) {
        tellNode(slot, account, account.root);
      }
      slot.toldPlace = account.id;
      left--;
    }
    account = account.nextOpen;
  }
  if (account == null) {
    slot.toldPhase = NOTHING;
  }
}

function tellChains(slot: Slot): void {
  const isLiteral = slot.toldPhase == LITERALS;
  const chains = isLiteral ? allEntries().chains : allNodes().chains;
  for (let looked: u32 = 0; looked < PLACES_AT_ONCE; looked++) {
    if (slot.toldPlace >= chains) {
      slot.toldPhase = isLiteral ? PATTERNS : ROOTS;
      slot.toldPlace = 0;
      return;
    }
    if (isLiteral) {
      tellEntries(slot, slot.toldPlace);
    } else {
      tellNodes(slot, slot.toldPlace);
    }
    slot.toldPlace++;
  }
}

/**
 * Goes on telling a link. Changes that were noted must have been told, so that what it hears last is true. False: it was
 * told everything.
 */
export function tellMore(index: u32): bool {
  const slot = slotAt(index);
  if (slot.toldPhase == ROOTS) {
    tellRoots(slot, PLACES_AT_ONCE);
  } else if (slot.toldPhase != NOTHING) {
    tellChains(slot);
  }
  return slot.toldPhase != NOTHING;
}
