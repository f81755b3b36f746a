// Exports the functions of the fabric, the server's WASM core. Handles are addresses of records;
// slots and accounts are numbered from 1. TypeScript stages every string that it passes in. The
// only caller is src/wasm/wasm-fabric.ts.

import {
  append,
  dropOutbox,
  moveOutbox,
  takeOverflowed as nextOverflowed,
  takeTouched as nextTouched,
  noteAppended,
  outboxBytes as outboxBytesOf,
  outboxLength as outboxLengthOf,
  outboxStart,
  setMaxPending as setMaxPendingTo,
  takenBytes as takenBytesLately,
  took as tookFrom,
  touchedCount,
} from "./connection/outbox";
import {
  FLAG_AVOIDED,
  FLAG_AWAITS_PONG,
  FLAG_OPEN,
  FLAG_STOPS,
  OPTION_FLAGS,
  releaseSlot,
  Slot,
  slotAt,
  takeSlot,
} from "./connection/slot";
import { setSeed, setStallBytes as setStallBytesTo } from "./delivery/deliver-one";
import { forgetPeer, forgetRepliesOf } from "./delivery/gateway-replies";
import { forgetRows, rowCount as rowsWaiting } from "./delivery/handoff";
import {
  bodyRoom as bodyRoomOf,
  bodyTarget as bodyTargetOf,
  bodyTook as bodyTookBy,
  dropKept,
  freeSpentBody,
  ingest as ingestBytes,
  leave,
  resume as resumeSlot,
  saveInput as saveSlotInput,
  takeInput as takeInputOf,
  windowTarget as windowTargetOf,
} from "./delivery/ingest";
import { leaveLinks, nameAccount } from "./delivery/links";
import { dropReceiver } from "./delivery/receivers";
import { setRemoteAccountName } from "./delivery/renamed-accounts";
import {
  clearStaging,
  stage as stageBytes,
  stageLendable as stageLendableBytes,
} from "./delivery/staging";
import { arenaBytesInUse, arenaBytes as arenaHighWater } from "./memory/arena";
import {
  coolBlock as coolOneBlock,
  idleBlocks as idleBlocksNow,
  keepWarm,
  LARGE_BLOCK,
  releaseBlock,
  takeColdBlock,
} from "./memory/blocks";
import { CLOSE_BATCH_SIZE, MAX_CONTROL_LINE, rowsBase } from "./memory/layout";
import { translate } from "./mqtt/read-publishes";
import { cursor, op } from "./protocol/op";
import {
  Account,
  firstAccount,
  freeAccount,
  linkCountersOf,
  newAccount,
  totals,
} from "./subject/account";
import { skipInWalks } from "./subject/initial-interest";
import { removeSubscription } from "./subject/interest";
import { dropChangesOf } from "./subject/interest-feed";
import { endAdvertising } from "./subject/link-advertising";
import {
  addPattern as addPatternTo,
  contains,
  dropReplies,
  freePermissionSet,
  freePatternSet as freeSet,
  newPermissionSet,
  newPatternSet as newSet,
} from "./subject/permission";
import { PatternSet, PermissionSet } from "./subject/permission-set";
import { dropCachedOf } from "./subject/subject-table";
import { Subscription } from "./subject/subscription";
import { freeTrie, newTrie } from "./subject/trie";

export { deliverBatch, targetsAddress } from "./consumer/deliver-batch";
export { rangeCount, rangesAddress } from "./consumer/ranges";
export { readAcks } from "./consumer/read-acks";
export { sendStoredReplies, storedRepliesAddress } from "./consumer/reply-stored";
export {
  answerNumber,
  answerRows,
  answerWith,
  closeAnswers,
  failAnswers,
  nextAnswer,
  openAnswers,
  releaseAnswers,
  setAnswerText,
} from "./delivery/answers";
export { takeFullLink } from "./delivery/deliver-links";
export { awaitsResponse, takePassedTo } from "./delivery/gateway-replies";
export { nameGateway } from "./delivery/gateway-wrap";
export { plainGets, plainRows } from "./delivery/handoff";
export { assignHold, beginRelease, endHeld } from "./delivery/holds";
export {
  averageFanout,
  cachedSubjectCount,
  cacheHits,
  deliverInternal,
  forward,
  insertedCount,
  largestFanout,
  matchedCount,
  publishInternal,
  publishMapped,
  publishTraced,
  removedCount,
  sendNoResponders,
  takeStall,
} from "./delivery/internal";
export {
  divertAccount,
  followMessage,
  leaveMessage,
  makeLink,
  nameAccount,
  nameImportGroup,
  namePeer,
  publishFromLink,
  setDedicatedRoute,
  setDistance,
  startAdvertising,
} from "./delivery/links";
export { recordReceivers, takeReceiver } from "./delivery/receivers";
export { setRemoteAccountName } from "./delivery/renamed-accounts";
export { closeTally, openTally } from "./delivery/tallies";
export {
  payloadRingPosition,
  payloadRingStart,
  setLogsTraffic,
  trafficLogBytes,
  trafficLogPosition,
  trafficLogStart,
} from "./delivery/traffic-log";
export { mqttFrameBytes, mqttTarget } from "./mqtt/read-publishes";
export { setReportsRetained } from "./protocol/trace-headers";
export { advertiseMore } from "./subject/initial-interest";
export {
  addShadow,
  collected,
  findSubscription,
  firstSubscriptionOf,
  hasInterest,
  hasListener,
  matchInto,
  nextSubscriptionOf,
  setDeliveryCount,
  setReceiver,
  subjectText,
  subscribe,
  subscribeInternal,
  subscriptionCluster,
  subscriptionField,
  subscriptionQueue,
  subscriptionSubject,
  unsubscribe,
  walkAccount,
} from "./subject/inspect";
export { takeChange as takeInterestChange } from "./subject/interest-feed";
export { nameIntroduction } from "./subject/introduced-accounts";
export { advertiseMapping } from "./subject/link-advertising";
export { subscribeLink, unsubscribeLink } from "./subject/link-interest";

// --- start

export function begin(seed: u32): void {
  setSeed(seed);
}

/** Address of the fourteen words of the pending op. */
export function opAddress(): usize {
  return changetype<usize>(op);
}

/** Address of the handoff rows. */
export function rowsAddress(): usize {
  return rowsBase;
}

// --- accounts

export function openAccount(index: u32): usize {
  const account = newAccount();
  if (account == null) {
    return 0;
  }
  const root = newTrie(changetype<usize>(account));
  if (root == 0) {
    freeAccount(account);
    return 0;
  }
  account.root = <u32>root;
  account.index = index;
  return changetype<usize>(account);
}

export function closeAccount(account: Account): void {
  skipInWalks(account);
  dropChangesOf(account);
  forgetRepliesOf(account);
  nameAccount(account, 0, 0);
  setRemoteAccountName(account, 0, 0);
  dropCachedOf(account);
  freeOwnedSet(account.mapped);
  freeOwnedSet(account.inspectedForRestricted);
  freeOwnedSet(account.inspectedForConfined);
  freeTrie(account.root);
  totals.inMessages += account.inMessages;
  totals.inBytes += account.inBytes;
  totals.outMessages += account.outMessages;
  totals.outBytes += account.outBytes;
  freeAccount(account);
}

/**
 * Sets the account's pattern set of mapped subjects (0 for none). The account takes ownership of
 * it.
 */
export function setMapped(account: Account, set: u32): void {
  freeOwnedSet(account.mapped);
  account.mapped = set;
}

/**
 * Sets one of the account's pattern sets of inspected subjects (0 for none). The account takes
 * ownership of it.
 */
export function setInspected(account: Account, isForConfined: bool, set: u32): void {
  if (isForConfined) {
    freeOwnedSet(account.inspectedForConfined);
    account.inspectedForConfined = set;
  } else {
    freeOwnedSet(account.inspectedForRestricted);
    account.inspectedForRestricted = set;
  }
}

function freeOwnedSet(set: u32): void {
  if (set != 0) {
    freeSet(changetype<PatternSet>(<usize>set));
  }
}

export function setTracesParents(account: Account, isOn: u32): void {
  account.tracesParents = isOn;
}

export function hideMqttSubjects(account: Account): void {
  account.hidesMqtt = 1;
  account.generation++;
}

export function setReportsInterest(account: Account, isOn: u32): void {
  account.reportsInterest = isOn;
}

// --- sets of patterns and permissions

export function newPatternSet(): usize {
  const set = newSet();
  return set == null ? 0 : changetype<usize>(set);
}

export function addPattern(set: PatternSet, start: usize, length: u32): bool {
  return addPatternTo(set, start, length);
}

export function patternSetContains(set: PatternSet, start: usize, length: u32): bool {
  return contains(set, start, length);
}

export function freePatternSet(set: PatternSet): void {
  freeSet(set);
}

export function openPermissions(
  publishAllow: usize,
  publishDeny: usize,
  subscribeDeny: usize,
  subscribeAllow: usize,
  responseMax: i32,
  responseMillis: f64,
  hasResponses: u32,
  inspected: usize,
  inboxes: usize,
  readable: usize,
): usize {
  const set = newPermissionSet();
  if (set == null) {
    return 0;
  }
  set.publishAllow = changetype<PatternSet | null>(publishAllow);
  set.publishDeny = changetype<PatternSet | null>(publishDeny);
  set.subscribeDeny = changetype<PatternSet | null>(subscribeDeny);
  set.subscribeAllow = changetype<PatternSet | null>(subscribeAllow);
  set.responseMax = responseMax;
  set.responseMillis = responseMillis;
  set.hasResponses = hasResponses;
  set.inspected = changetype<PatternSet | null>(inspected);
  set.inboxes = changetype<PatternSet | null>(inboxes);
  set.readable = changetype<PatternSet | null>(readable);
  return changetype<usize>(set);
}

export function closePermissions(set: PermissionSet): void {
  freePermissionSet(set);
}

// --- slots

/** Returns a new slot's index, or 0 if all slots are in use. */
export function openSlot(): u32 {
  const slot = takeSlot();
  return slot == null ? 0 : slot.index;
}

export function setSlotOptions(
  index: u32,
  account: Account,
  permissions: usize,
  flags: u32,
  maxPayload: u32,
  maxSubscriptions: u32,
  maxControlLine: u32,
): void {
  const slot = slotAt(index);
  slot.account = account;
  if (changetype<usize>(slot.permissions) != permissions) {
    dropReplies(slot);
  }
  slot.permissions = changetype<PermissionSet | null>(permissions);
  slot.flags = (slot.flags & ~OPTION_FLAGS) | flags;
  slot.maxPayload = maxPayload;
  slot.maxSubscriptions = maxSubscriptions;
  slot.maxControlLine = min(maxControlLine, MAX_CONTROL_LINE);
}

/** Stops delivering messages and advertising interest to the slot, and frees its buffers. */
function silence(slot: Slot): void {
  if (cursor.slot == slot) {
    leave();
  }
  if (cursor.stalledBy == slot.index) {
    cursor.stalledBy = 0;
  }
  if (cursor.internalStall == slot.index) {
    cursor.internalStall = 0;
  }
  if (slot.divertedTo == 0 || slot.divertedAccount != null) {
    slot.flags &= ~FLAG_OPEN;
    forgetPeer(slot);
  }
  endAdvertising(slot);
  dropReplies(slot);
  dropOutbox(slot);
  dropKept(slot);
  slot.permissions = null;
}

export function silenceSlot(index: u32): void {
  const slot = slotAt(index);
  if (slot.flags & FLAG_OPEN) {
    silence(slot);
  }
}

/**
 * Closes a slot in slices. Returns false if subscriptions remain, in which case it must be called
 * again.
 */
export function closeSlot(index: u32): bool {
  const slot = slotAt(index);
  slot.divertedTo = 0;
  silenceSlot(index);
  for (let removed: u32 = 0; slot.firstSubscription != 0; removed++) {
    if (removed >= CLOSE_BATCH_SIZE) {
      return false;
    }
    removeSubscription(changetype<Subscription>(<usize>slot.firstSubscription));
  }
  leaveLinks(slot);
  dropReceiver(slot);
  releaseSlot(slot);
  return true;
}

/** 0 in messages, 1 in bytes, 2 out messages, 3 out bytes, 4 subscriptions. */
export function slotCounter(index: u32, which: u32): f64 {
  const slot = slotAt(index);
  if (which == 4) {
    return <f64>slot.subscriptions;
  }
  return <f64>load<u64>(slotTrafficAt(index) + (which << 3));
}

/** Returns the address of the slot's counters 0 to 3, which have 64 bits each. */
export function slotTrafficAt(index: u32): usize {
  return changetype<usize>(slotAt(index)) + offsetof<Slot>("inMessages");
}

/** Like `slotCounter`. Account 0 is the total of all closed accounts. */
export function accountCounter(account: usize, which: u32): f64 {
  const record = account == 0 ? totals : changetype<Account>(account);
  if (which == 4) {
    return <f64>record.subscriptions;
  }
  return <f64>load<u64>(changetype<usize>(record) + offsetof<Account>("inMessages") + (which << 3));
}

/** Sums one of the counters 0 to 3 over all accounts, including closed ones. */
export function totalCounter(which: u32): f64 {
  let sum = accountCounter(0, which);
  let account = firstAccount();
  while (account != null) {
    sum += accountCounter(changetype<usize>(account), which);
    account = account.nextOpen;
  }
  return sum;
}

/** `which` is 0 to 3, as in `accountCounter`. */
export function linkCounter(account: Account, kind: u32, which: u32): f64 {
  return <f64>load<u64>(linkCountersOf(account, kind) + (which << 3));
}

export function awaitPong(index: u32, isAwaited: u32): void {
  const slot = slotAt(index);
  slot.flags = isAwaited ? slot.flags | FLAG_AWAITS_PONG : slot.flags & ~FLAG_AWAITS_PONG;
}

export function beginMetering(index: u32): void {
  const slot = slotAt(index);
  slot.flags |= FLAG_STOPS;
  slot.isMetered = 1;
}

export function takeConsumerDeliveries(index: u32): u32 {
  const slot = slotAt(index);
  const count = slot.consumerDeliveries;
  slot.consumerDeliveries = 0;
  return count;
}

export function unparsedLength(): usize {
  return cursor.end - cursor.position;
}

export function takeInput(index: u32): usize {
  return takeInputOf(slotAt(index));
}

// --- bytes in

export function bodyRoom(index: u32): u32 {
  return bodyRoomOf(slotAt(index));
}

export function bodyTarget(index: u32): usize {
  return bodyTargetOf(slotAt(index));
}

export function bodyTook(index: u32, count: u32): bool {
  return bodyTookBy(slotAt(index), count);
}

export function windowTarget(index: u32): usize {
  return windowTargetOf(slotAt(index));
}

export function ingest(index: u32, length: u32, nowMillis: f64): i32 {
  return ingestBytes(slotAt(index), length, nowMillis);
}

export function translateMqtt(index: u32, length: u32, version: u32): u32 {
  return translate(slotAt(index), length, version);
}

export function resume(index: u32): i32 {
  return resumeSlot(slotAt(index), cursor.nowMillis);
}

/** Returns the time that was last passed in. */
export function now(): f64 {
  return cursor.nowMillis;
}

export function saveInput(index: u32): bool {
  return saveSlotInput(slotAt(index));
}

export function stalledBy(): u32 {
  return cursor.reportedStall;
}

// --- bytes out

export function setMqttVersion(index: u32, version: u32): void {
  slotAt(index).mqttVersion = version;
}

export function write(index: u32, start: usize, length: u32): bool {
  const slot = slotAt(index);
  const isWritten = append(slot, start, length);
  noteAppended(slot, isWritten ? <usize>length : 0);
  return isWritten;
}

export function takeTouched(): u32 {
  return nextTouched();
}

export function countTouched(): u32 {
  return touchedCount;
}

export function outboxOffset(index: u32): usize {
  return outboxStart(slotAt(index));
}

export function outboxLength(index: u32): u32 {
  return outboxLengthOf(slotAt(index));
}

export function took(index: u32, count: u32): void {
  tookFrom(slotAt(index), count);
}

export function pendingBytes(index: u32): u32 {
  return slotAt(index).pending;
}

/** Moves the outbox to a new slot and returns its index, or 0 if all slots are in use. */
export function detachOutbox(index: u32): u32 {
  const from = slotAt(index);
  const to = takeSlot();
  if (to == null) {
    return 0;
  }
  moveOutbox(from, to);
  return to.index;
}

export function setCeiling(index: u32, bytes: u32): void {
  slotAt(index).ceiling = bytes;
}

export function setAvoided(index: u32, isAvoided: u32): void {
  const slot = slotAt(index);
  slot.flags = isAvoided ? slot.flags | FLAG_AVOIDED : slot.flags & ~FLAG_AVOIDED;
}

export function setStallBytes(bytes: u32): void {
  setStallBytesTo(bytes);
}

export function setMaxPending(bytes: u32, linkBytes: u32): void {
  setMaxPendingTo(bytes, linkBytes);
}

export function takeOverflowed(): u32 {
  return nextOverflowed();
}

// --- rows and staging

export function rowCount(): u32 {
  return rowsWaiting();
}

export function clearRows(): void {
  forgetRows();
  freeSpentBody();
  clearStaging();
}

export function stage(length: u32): usize {
  return stageBytes(length);
}

export function stageLendable(length: u32): usize {
  return stageLendableBytes(length);
}

/** Frees the staged data, unless rows may still point to it. */
export function unstage(): void {
  if (rowsWaiting() == 0) {
    clearStaging();
  }
}

// --- memory

export function arenaBytes(): usize {
  return arenaHighWater();
}

export function arenaInUse(): usize {
  return arenaBytesInUse();
}

export function idleBlocks(): u32 {
  return idleBlocksNow();
}

export function coolBlock(): usize {
  return coolOneBlock();
}

export { idleLength, idlePieces, idleStart, nextIdlePiece } from "./memory/arena";

export function takenBytes(): u32 {
  return takenBytesLately();
}

export function missingBlocks(wanted: u32): u32 {
  return keepWarm(wanted);
}

/** Returns a cold block. The caller faults its pages in and then passes it to `releaseWarm`. */
export function takeCold(): usize {
  return takeColdBlock();
}

export function releaseWarm(block: usize): void {
  releaseBlock(block);
}

/** Returns the size of a large outbox block in bytes. */
export function blockLength(): u32 {
  return <u32>LARGE_BLOCK;
}

export { bytesOnLoan } from "./connection/loan";

export function outboxBytes(): usize {
  return outboxBytesOf();
}
