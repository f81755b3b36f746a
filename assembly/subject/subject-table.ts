// Implements each account's table of literal subjects. An entry contains the subscriptions to
// exactly that subject, and its cached match. An entry without subscriptions is only a cache entry,
// which the ring (a clock algorithm) may evict.

import { alloc, free } from "../memory/arena";
import { grow, headOf, link, unlink, wantsGrowth } from "../memory/buckets";
import { equalBytes, hashBytes } from "../memory/copy";
import { CACHE_CAPACITY, cacheRingBase, MAX_CACHE_BYTES } from "../memory/layout";
import { Account, entriesOf, generationBucket } from "./account";

@unmanaged
export class SubjectEntry {
  next: u32;
  hash: u32;
  account: Account;
  length: u16;
  bucket: u8;
  /** The entry was used since the clock hand last passed it. */
  isUsed: u8;
  // 16
  first: u32;
  last: u32;
  /** Address of the compiled match, or 0. */
  match: u32;
  generation: u32;
  // 32: the position in the ring plus one, or 0 if the entry is not in it
  ringPosition: u32;
  spare: u32;
  // then the subject
}

/** The head of a compiled match; see match.ts. */
@unmanaged
export class Match {
  /** The size of the whole record. */
  bytes: u32;
  /** The entry that owns the match, or 0 if the caller must free it. */
  entry: u32;
  plain: u32;
  groups: u32;
  /** The number of subscriptions, counting plain ones and queue group members. */
  total: u32;
  /**
   * Which of SUB_LINK, SUB_GATE and SUB_OBSERVER the subscriptions have; a standby counts as a
   * link. Any of them requires `deliverWithLinks`.
   */
  links: u32;
  // then `total` subscriptions, plain ones first; then start and count of each group
}

let ringHand: u32 = 0;
let cachedEntries: u32 = 0;
let cachedBytes: usize = 0;
/** The entry whose cached match was used last, or 0. */
let remembered: usize = 0;

export function cachedSubjects(): u32 {
  return cachedEntries;
}

export function subjectBytes(entry: SubjectEntry): usize {
  return changetype<usize>(entry) + offsetof<SubjectEntry>();
}

export function entryList(entry: SubjectEntry): usize {
  return changetype<usize>(entry) + offsetof<SubjectEntry>("first");
}

export function subjectHash(account: Account, start: usize, length: usize): u32 {
  return hashBytes(start, length, account.id);
}

export function rememberEntry(entry: SubjectEntry): void {
  remembered = changetype<usize>(entry);
}

/** Returns the remembered entry if it is that of this subject. */
export function repeatedEntry(account: Account, start: usize, length: usize): SubjectEntry | null {
  const entry = changetype<SubjectEntry>(remembered);
  const isSame =
    remembered != 0 &&
    <usize>entry.length == length &&
    entry.account == account &&
    inline.always(equalBytes(subjectBytes(entry), start, length));
  return isSame ? entry : null;
}

export function findEntry(
  account: Account,
  start: usize,
  length: usize,
  hash: u32,
): SubjectEntry | null {
  let record: usize = load<u32>(headOf(entriesOf(account), hash));
  while (record != 0) {
    const entry = changetype<SubjectEntry>(record);
    if (
      entry.hash == hash &&
      <usize>entry.length == length &&
      equalBytes(subjectBytes(entry), start, length)
    ) {
      return entry;
    }
    record = entry.next;
  }
  return null;
}

export function makeEntry(
  account: Account,
  start: usize,
  length: usize,
  hash: u32,
): SubjectEntry | null {
  if (length > 0xffff) {
    return null;
  }
  const piece = alloc(offsetof<SubjectEntry>() + length);
  if (piece == 0) {
    return null;
  }
  memory.fill(piece, 0, offsetof<SubjectEntry>());
  const entry = changetype<SubjectEntry>(piece);
  entry.hash = hash;
  entry.account = account;
  entry.length = <u16>length;
  entry.bucket = <u8>generationBucket(start, length);
  memory.copy(subjectBytes(entry), start, length);
  const entries = entriesOf(account);
  if (wantsGrowth(entries)) {
    grow(entries, offsetof<SubjectEntry>("next"), offsetof<SubjectEntry>("hash"));
  }
  link(entries, hash, piece, offsetof<SubjectEntry>("next"));
  return entry;
}

/** Detaches the compiled match from its entry without freeing it. */
export function detachMatch(entry: SubjectEntry): void {
  const match = changetype<Match>(<usize>entry.match);
  cachedBytes -= match.bytes;
  match.entry = 0;
  entry.match = 0;
}

export function dropMatch(entry: SubjectEntry): void {
  if (entry.match != 0) {
    const match = changetype<Match>(<usize>entry.match);
    detachMatch(entry);
    free(changetype<usize>(match), match.bytes);
  }
}

/** Removes the entry from the ring and frees its match. */
function uncache(entry: SubjectEntry): void {
  dropMatch(entry);
  if (entry.ringPosition != 0) {
    store<u32>(cacheRingBase + ((<usize>(entry.ringPosition - 1)) << 2), 0);
    entry.ringPosition = 0;
    cachedEntries--;
  }
}

export function dropEntry(entry: SubjectEntry): void {
  remembered = 0;
  uncache(entry);
  const entries = entriesOf(entry.account);
  unlink(entries, entry.hash, changetype<usize>(entry), offsetof<SubjectEntry>("next"));
  free(changetype<usize>(entry), offsetof<SubjectEntry>() + <usize>entry.length);
}

// Advances the clock hand to a position that is empty or was not used since the last pass, and
// frees it. Never evicts `kept`.
function freeRingPosition(kept: SubjectEntry): u32 {
  while (true) {
    const position = ringHand;
    ringHand = (ringHand + 1) & (CACHE_CAPACITY - 1);
    const record: usize = load<u32>(cacheRingBase + ((<usize>position) << 2));
    if (record == 0) {
      return position;
    }
    const entry = changetype<SubjectEntry>(record);
    if (entry.isUsed || entry == kept) {
      entry.isUsed = 0;
    } else {
      evict(entry);
      return position;
    }
  }
}

function evict(entry: SubjectEntry): void {
  if (entry.first == 0) {
    dropEntry(entry);
  } else {
    uncache(entry);
  }
}

/** Caches a compiled match in its entry, and evicts others while the cache exceeds its limits. */
export function keepMatch(entry: SubjectEntry, match: Match, generation: u32): void {
  entry.match = <u32>changetype<usize>(match);
  entry.generation = generation;
  entry.isUsed = 1;
  match.entry = <u32>changetype<usize>(entry);
  cachedBytes += match.bytes;
  if (entry.ringPosition == 0) {
    const position = freeRingPosition(entry);
    store<u32>(cacheRingBase + ((<usize>position) << 2), <u32>changetype<usize>(entry));
    entry.ringPosition = position + 1;
    cachedEntries++;
  }
  while (cachedBytes > MAX_CACHE_BYTES && cachedEntries > 1) {
    freeRingPosition(entry);
  }
}

/**
 * Drops all cached entries of an account that has no subscriptions left, so that it can be closed.
 */
export function dropCachedOf(account: Account): void {
  const entries = entriesOf(account);
  for (let chain: u32 = 0; chain < entries.chains; chain++) {
    const head = headOf(entries, chain);
    while (load<u32>(head) != 0) {
      dropEntry(changetype<SubjectEntry>(<usize>load<u32>(head)));
    }
  }
}
