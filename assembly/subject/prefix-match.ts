// Caches matches by a prefix that many subjects share. A client's inboxes differ only in their last
// token, and a consumer's acknowledgement subjects in their last five, and usually one pattern
// matches them all. A match is cached only if it does not depend on the remaining tokens. It is
// evicted on a collision, and becomes stale when a pattern is added or removed.

import { free } from "../memory/arena";
import { equalBytes, hashBytes } from "../memory/copy";
import { Account, generationBucket } from "./account";
import { Match } from "./subject-table";
import { DOT } from "./trie";

/** Direct mapped, a power of two. */
const CAPACITY: u32 = 64;
/**
 * Larger matches are not cached here. They belong in the subject table, which accounts for their
 * size.
 */
const MAX_MATCH_BYTES: u32 = 4096;
/** Longer prefixes are not cached. */
const MAX_PREFIX_BYTES: usize = 88;
/** The size of a cache entry, including the bytes that a comparison may read past the prefix. */
const ENTRY_BYTES: usize = 120;
/** The value of `Match.entry` for a match that is cached here. */
const KEPT: u32 = 1;

@unmanaged
class PrefixMatch {
  accountId: u32;
  generation: u32;
  match: u32;
  bucket: u16;
  length: u16;
  // 16: then the prefix, including its last dot
}

const cacheEntries: usize = memory.data(64 * 120);

if (
  <usize>CAPACITY * ENTRY_BYTES != 64 * 120 ||
  ENTRY_BYTES < offsetof<PrefixMatch>() + MAX_PREFIX_BYTES + 8
) {
  unreachable();
}

/** "$JS.ACK." as a little-endian word. */
const ACK_WORD: u64 = 0x2e4b43412e534a24;
/**
 * The varying tokens of an acknowledgement subject: delivery count, both sequences, timestamp and
 * pending count.
 */
const ACK_TOKENS: u32 = 5;

export function isAcknowledgement(start: usize, length: usize): bool {
  return length > 8 && load<u64>(start) == ACK_WORD;
}

/**
 * Returns the length of the shared prefix, including its last dot, or 0 if there is none or a later
 * token is empty.
 */
function sharedLength(start: usize, length: usize): usize {
  let left: u32 = isAcknowledgement(start, length) ? ACK_TOKENS : 1;
  let behind = DOT;
  for (let pointer = start + length; pointer > start; pointer--) {
    const byte = load<u8>(pointer - 1);
    if (byte == DOT) {
      if (behind == DOT) {
        return 0;
      }
      left--;
      if (left == 0) {
        return pointer - start;
      }
    }
    behind = byte;
  }
  return 0;
}

function generationOfBucket(account: Account, bucket: u16): u32 {
  const counter = changetype<usize>(account) + offsetof<Account>() + ((<usize>bucket) << 2);
  return account.generation + load<u32>(counter);
}

function cacheEntryOf(account: Account, start: usize, length: usize): PrefixMatch {
  const hash = hashBytes(start, length, account.id);
  return changetype<PrefixMatch>(cacheEntries + ENTRY_BYTES * <usize>(hash & (CAPACITY - 1)));
}

/** Returns the cached match for a subject without an entry in the subject table, or 0 on a miss. */
export function matchOfPrefix(account: Account, start: usize, length: usize): usize {
  const prefix = sharedLength(start, length);
  if (prefix == 0 || prefix > MAX_PREFIX_BYTES) {
    return 0;
  }
  const known = cacheEntryOf(account, start, prefix);
  return known.match != 0 &&
    <usize>known.length == prefix &&
    known.accountId == account.id &&
    known.generation == generationOfBucket(account, known.bucket) &&
    equalBytes(changetype<usize>(known) + offsetof<PrefixMatch>(), start, prefix)
    ? <usize>known.match
    : 0;
}

/**
 * Caches a match for all subjects with the same prefix, which all have the same number of tokens.
 * The caller ensures that the match does not depend on the last token. `reach` is the end of the
 * last token whose text affected it.
 */
export function rememberPrefix(
  account: Account,
  start: usize,
  length: usize,
  match: Match,
  reach: usize,
): void {
  const prefix = sharedLength(start, length);
  const depends = isAcknowledgement(start, length) && reach >= start + prefix;
  if (prefix == 0 || prefix > MAX_PREFIX_BYTES || match.bytes > MAX_MATCH_BYTES || depends) {
    return;
  }
  const known = cacheEntryOf(account, start, prefix);
  if (known.match != 0) {
    free(known.match, changetype<Match>(<usize>known.match).bytes);
  }
  known.accountId = account.id;
  known.bucket = <u16>generationBucket(start, prefix);
  known.generation = generationOfBucket(account, known.bucket);
  known.match = <u32>changetype<usize>(match);
  known.length = <u16>prefix;
  memory.copy(changetype<usize>(known) + offsetof<PrefixMatch>(), start, prefix);
  match.entry = KEPT;
}

/** Whether the match is owned by this cache rather than by a subject entry. */
export function isKeptByPrefix(match: Match): bool {
  return match.entry == KEPT;
}
