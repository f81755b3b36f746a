// Parses and applies the lines by which another server adds or removes subscription interest:
//
//   routes, gateways         RS+ [account] subject [queue [weight]]
//                            RS- [account] subject [queue]
//   routes, for leaf nodes   LS+ cluster [account] subject [queue [weight]]
//                            LS- cluster [account] subject [queue]
//   leaf nodes, hubs         LS+ subject [queue [weight]]
//                            LS- subject [queue]
//
// A line is passed to TypeScript if permissions deny the subject, the link is at its subscription
// limit, or the account is unknown.

import { FLAG_DECIDES_SUBSCRIPTIONS, LINK_NAMES_ACCOUNT, Slot } from "../connection/slot";
import { isDeniedToSlot } from "../delivery/deliver-one";
import { KIND_GATEWAY, KIND_ROUTE } from "../delivery/hops";
import { Account, accountNamed } from "../subject/account";
import { subscribeLink, unsubscribeLink } from "../subject/link-interest";
import { isValidPattern } from "../subject/trie";
import {
  ERROR_ARGUMENTS,
  ERROR_MEMORY,
  ERROR_UNKNOWN_OPERATION,
  OUTCOME_DONE,
  OUTCOME_NEXT,
  setError,
} from "./op";
import { isWhitespace, readNumber, skipWhitespace } from "./scan";

const LETTER_R: u8 = 114;
const LETTER_L: u8 = 108;
const LETTER_S: u8 = 115;
const PLUS: u8 = 43;
const MINUS: u8 = 45;
/** Matches `maxWeight` in src/wasm/fabric-links.ts. */
const MAX_WEIGHT: i64 = 0x100000;

/**
 * The start and end of each argument present in the line: cluster, account, subject, queue, weight.
 */
const words: usize = memory.data(40);
const MAX_ARGUMENTS: u32 = 5;

function startOf(word: u32): usize {
  return load<u32>(words + ((<usize>word) << 3));
}

function lengthOf(word: u32): u32 {
  return load<u32>(words + ((<usize>word) << 3), 4) - <u32>startOf(word);
}

/**
 * Splits the line into arguments. Returns their count, or MAX_ARGUMENTS + 1 if there are too many.
 */
function splitWords(start: usize, stop: usize): u32 {
  let count: u32 = 0;
  let pointer = skipWhitespace(start, stop);
  while (pointer < stop && count < MAX_ARGUMENTS) {
    store<u32>(words + ((<usize>count) << 3), <u32>pointer);
    while (pointer < stop && !isWhitespace(load<u8>(pointer))) {
      pointer++;
    }
    store<u32>(words + ((<usize>count) << 3), <u32>pointer, 4);
    count++;
    pointer = skipWhitespace(pointer, stop);
  }
  return pointer < stop ? MAX_ARGUMENTS + 1 : count;
}

/**
 * Adds the interest in the split line. `subject` is the index of the subject, which follows the
 * cluster and account.
 */
function takeWords(slot: Slot, account: Account, subject: u32, count: u32, hasCluster: bool): bool {
  const queue = subject + 1;
  const queueLength = count > queue ? lengthOf(queue) : 0;
  const weight = count > queue + 1 ? readWeight(queue + 1) : 1;
  // An invalid subject is ignored, because no message can match it.
  if (!isValidPattern(startOf(subject), lengthOf(subject))) {
    return true;
  }
  const made = subscribeLink(
    slot.index,
    account,
    startOf(subject),
    lengthOf(subject),
    startOf(queue),
    queueLength,
    <u32>max<i64>(min<i64>(weight, MAX_WEIGHT), 1),
    startOf(0),
    hasCluster ? lengthOf(0) : 0,
  );
  return made != 0;
}

function dropWords(slot: Slot, account: Account, subject: u32, count: u32, hasCluster: bool): void {
  const queue = subject + 1;
  unsubscribeLink(
    slot.index,
    account,
    startOf(subject),
    lengthOf(subject),
    startOf(queue),
    count > queue ? lengthOf(queue) : 0,
    startOf(0),
    hasCluster ? lengthOf(0) : 0,
  );
}

function readWeight(word: u32): i64 {
  return readNumber(startOf(word), startOf(word) + lengthOf(word));
}

/** Whether the line starts with RS+, RS-, LS+ or LS- and whitespace. */
function isInterest(start: usize, stop: usize): bool {
  if (
    stop - start < 5 ||
    !isWhitespace(load<u8>(start, 3)) ||
    (load<u8>(start, 1) | 32) != LETTER_S
  ) {
    return false;
  }
  const letter = load<u8>(start) | 32;
  const sign = load<u8>(start, 2);
  return (letter == LETTER_R || letter == LETTER_L) && (sign == PLUS || sign == MINUS);
}

/** Parses a line without its terminator. Returns OUTCOME_DONE if TypeScript must handle it. */
export function parseInterest(slot: Slot, start: usize, stop: usize): i32 {
  if (!isInterest(start, stop)) {
    return OUTCOME_DONE;
  }
  const isOfLeaf = (load<u8>(start) | 32) == LETTER_L;
  const isAsked = load<u8>(start, 2) == PLUS;
  const isRouted = slot.kind == KIND_ROUTE || slot.kind == KIND_GATEWAY;
  if (isOfLeaf ? slot.kind == KIND_GATEWAY : !isRouted) {
    return setError(ERROR_UNKNOWN_OPERATION, start, stop);
  }
  const hasCluster = isOfLeaf && isRouted;
  const namesAccount = (slot.linkFlags & LINK_NAMES_ACCOUNT) != 0;
  const name: u32 = hasCluster ? 1 : 0;
  const subject: u32 = name + (namesAccount ? 1 : 0);
  const count = splitWords(start + 4, stop);
  if (
    count <= subject ||
    count > subject + (isAsked ? 3 : 2) ||
    (count == subject + 3 && readWeight(count - 1) < 0)
  ) {
    return setError(ERROR_ARGUMENTS, start, stop);
  }
  const account: Account | null = namesAccount
    ? accountNamed(startOf(name), lengthOf(name))
    : slot.account;
  if (account == null) {
    return OUTCOME_DONE;
  }
  if (!isAsked) {
    dropWords(slot, account, subject, count, hasCluster);
    return OUTCOME_NEXT;
  }
  const decides = (slot.flags & FLAG_DECIDES_SUBSCRIPTIONS) != 0;
  const isAtLimit = slot.maxSubscriptions != 0 && slot.subscriptions >= slot.maxSubscriptions;
  if (decides || isAtLimit || isDeniedToSlot(slot, startOf(subject), lengthOf(subject))) {
    return OUTCOME_DONE;
  }
  return takeWords(slot, account, subject, count, hasCluster)
    ? OUTCOME_NEXT
    : setError(ERROR_MEMORY, start, stop);
}
