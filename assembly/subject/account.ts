// Defines the account record: its subscription trie and hash tables, the generations that
// invalidate cached matches, and its counters.

import { alloc, free } from "../memory/arena";
import { Buckets, closeBuckets, openBuckets } from "../memory/buckets";
import { findQueueName, QueueName } from "./queue-name";

/**
 * Wildcard patterns change the generation of the bucket of their first token, so that unrelated
 * caches survive.
 */
export const GENERATION_BUCKETS: u32 = 16;

@unmanaged
export class Account {
  /** A unique id that is never reused. It seeds the hashes of the account's subjects. */
  id: u32;
  /** The trie of patterns with wildcards. */
  root: u32;
  /** The generation of patterns whose first token is a wildcard. */
  generation: u32;
  wildcards: u32;
  inMessages: u64;
  inBytes: u64;
  outMessages: u64;
  outBytes: u64;
  subscriptions: u32;
  /** A pattern set of mapped subjects, or 0. */
  mapped: u32;
  /** The number by which TypeScript identifies the account. */
  index: u32;
  /** Messages with a `traceparent` header are traced. */
  tracesParents: u32;
  /** A wildcard in the first token does not match the subjects under `$MQTT.`. */
  hidesMqtt: u32;
  /** Interest changes are reported to TypeScript. */
  reportsInterest: u32;
  /** The name used on links, or null until it is set. */
  name: QueueName | null;
  /** The hub's name for the account, if it differs. */
  beyond: QueueName | null;
  /**
   * The hash of the name, which the servers of a cluster use to assign accounts to pooled routes.
   */
  nameHash: u32;
  /** The account has dedicated routes, so pooled routes do not carry it. */
  hasDedicatedRoute: u32;
  /** The head of the list of single-account links that its interest is advertised to. */
  firstAdvertising: u32;
  /** The number of remembered replies (delivery/gateway-replies.ts). */
  gatewayReplies: u32;
  /** Flags that say which forwarded requests and responses are logged (delivery/traffic-log.ts). */
  logsTraffic: u32;
  /** The account has been introduced to all gateways up to this sequence number. */
  knownToGateway: u32;
  /**
   * Pattern sets, or 0, of the subjects that are inspected for users with permissions
   * (delivery/inspection.ts).
   */
  inspectedForRestricted: u32;
  inspectedForConfined: u32;
  /** All open accounts, in the order of their ids. */
  nextOpen: Account | null;
  previousOpen: Account | null;
  // then GENERATION_BUCKETS generations of 4 bytes each, the two hash tables, and the counters of
  // each kind of link
}

const ENTRIES: usize = offsetof<Account>() + 4 * <usize>GENERATION_BUCKETS;
const NODES: usize = ENTRIES + offsetof<Buckets>();
/** The tables start small, because there may be very many accounts. */
const FIRST_CHAINS: u32 = 16;
const LINK_COUNTERS: usize = NODES + offsetof<Buckets>();
/**
 * Includes the kind of clients, whose counters are unused, so that the kind of every slot is a
 * valid index.
 */
const LINK_KINDS: usize = 5;
/** Messages and bytes received, then messages and bytes sent. */
const LINK_COUNTER_BYTES: usize = 32;
const ACCOUNT_BYTES: usize = LINK_COUNTERS + LINK_KINDS * LINK_COUNTER_BYTES;

/** The hash table of the account's literal subjects (subject-table.ts). */
export function entriesOf(account: Account): Buckets {
  return changetype<Buckets>(changetype<usize>(account) + ENTRIES);
}

/** The hash table of the account's trie nodes that have a literal token (trie.ts). */
export function nodesOf(account: Account): Buckets {
  return changetype<Buckets>(changetype<usize>(account) + NODES);
}

/** Returns the address of the account's counters for a kind of link (delivery/hops.ts). */
export function linkCountersOf(account: Account, kind: u32): usize {
  return changetype<usize>(account) + LINK_COUNTERS + <usize>kind * LINK_COUNTER_BYTES;
}

/** Counts one message in the account's share of a kind of link. */
export function countOnLink(account: Account, kind: u32, isSent: bool, size: u64): void {
  const counters = linkCountersOf(account, kind) + (isSent ? 16 : 0);
  store<u64>(counters, load<u64>(counters) + 1);
  store<u64>(counters, load<u64>(counters, 8) + size, 8);
}

/** Totals across accounts, including closed ones. */
export const totals: Account = changetype<Account>(memory.data(offsetof<Account>(), 8));

let nextId: u32 = 1;
let firstOpen: Account | null = null;
let lastOpen: Account | null = null;

/** Returns the oldest open account, the head of the list. */
export function firstAccount(): Account | null {
  return firstOpen;
}

export function newAccount(): Account | null {
  const piece = alloc(ACCOUNT_BYTES);
  if (piece == 0) {
    return null;
  }
  memory.fill(piece, 0, ACCOUNT_BYTES);
  const account = changetype<Account>(piece);
  account.id = nextId++;
  const last = lastOpen;
  account.previousOpen = last;
  if (last == null) {
    firstOpen = account;
  } else {
    last.nextOpen = account;
  }
  lastOpen = account;
  if (
    !openBuckets(entriesOf(account), FIRST_CHAINS) ||
    !openBuckets(nodesOf(account), FIRST_CHAINS)
  ) {
    freeAccount(account);
    return null;
  }
  return account;
}

export function freeAccount(account: Account): void {
  const previous = account.previousOpen;
  const next = account.nextOpen;
  if (previous == null) {
    firstOpen = next;
  } else {
    previous.nextOpen = next;
  }
  if (next == null) {
    lastOpen = previous;
  } else {
    next.previousOpen = previous;
  }
  closeBuckets(entriesOf(account));
  closeBuckets(nodesOf(account));
  free(changetype<usize>(account), ACCOUNT_BYTES);
}

/** Which bucket a subject or pattern with a literal first token belongs to. */
export function generationBucket(start: usize, length: usize): usize {
  let hash: u32 = 0;
  for (let offset: usize = 0; offset < length; offset++) {
    const byte = load<u8>(start + offset);
    if (byte == 46) {
      break;
    }
    hash = hash * 31 + byte;
  }
  return <usize>((hash ^ (hash >> 4) ^ (hash >> 8)) & (GENERATION_BUCKETS - 1));
}

/**
 * Returns a number that changes whenever a wildcard pattern that could match this subject is added
 * or removed.
 */
export function generationOf(account: Account, start: usize, length: usize): u32 {
  const bucket = generationBucket(start, length);
  return (
    account.generation + load<u32>(changetype<usize>(account) + offsetof<Account>() + (bucket << 2))
  );
}

/** Invalidates the cached matches that an added or removed pattern could affect. */
export function bumpGeneration(account: Account, start: usize, length: usize): void {
  const first = load<u8>(start);
  const isAlone = length == 1 || load<u8>(start + 1) == 46;
  if (isAlone && (first == 42 || first == 62)) {
    account.generation++;
    return;
  }
  const counter =
    changetype<usize>(account) + offsetof<Account>() + (generationBucket(start, length) << 2);
  store<u32>(counter, load<u32>(counter) + 1);
}

/** Returns the account that has this name on links, or null. */
export function accountNamed(start: usize, length: usize): Account | null {
  const name = findQueueName(start, length);
  return name == null ? null : changetype<Account | null>(name.account);
}
