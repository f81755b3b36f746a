// Instantiates the WASM modules and declares the types of their exports. Addresses are unsigned
// 32-bit numbers, but WASM returns them signed; `unsigned` is the one place that converts them.

import { AssertionError } from "../base/assert.ts";
import { FabricFull } from "./fabric.ts";

/** What assembly/fabric.ts exports. Handles and addresses are numbers; booleans are 0 and 1. */
export interface FabricExports {
  readonly memory: WebAssembly.Memory;
  begin(seed: number): void;
  opAddress(): number;
  rowsAddress(): number;
  openAccount(index: number): number;
  closeAccount(account: number): void;
  setMapped(account: number, set: number): void;
  setInspected(account: number, isForConfined: number, set: number): void;
  mqttTarget(): number;
  translateMqtt(slot: number, length: number, version: number): number;
  mqttFrameBytes(): number;
  setMqttVersion(slot: number, version: number): void;
  setReportsRetained(isOn: number): void;
  setReceiver(slot: number, subscription: number, receiver: number): void;
  hideMqttSubjects(account: number): void;
  setTracesParents(account: number, isOn: number): void;
  setReportsInterest(account: number, isOn: number): void;
  takeInterestChange(): number;
  newPatternSet(): number;
  addPattern(set: number, start: number, length: number): number;
  freePatternSet(set: number): void;
  openPermissions(
    publishAllow: number,
    publishDeny: number,
    subscribeDeny: number,
    subscribeAllow: number,
    responseMax: number,
    responseMillis: number,
    hasResponses: number,
    inspected: number,
    inboxes: number,
    readable: number,
  ): number;
  closePermissions(set: number): void;
  openSlot(): number;
  setSlotOptions(
    slot: number,
    account: number,
    permissions: number,
    flags: number,
    maxPayload: number,
    maxSubscriptions: number,
    maxControlLine: number,
  ): void;
  silenceSlot(slot: number): void;
  closeSlot(slot: number): number;
  slotCounter(slot: number, which: number): number;
  slotTrafficAt(slot: number): number;
  totalCounter(which: number): number;
  accountCounter(account: number, which: number): number;
  linkCounter(account: number, kind: number, which: number): number;
  awaitPong(slot: number, isAwaited: number): void;
  beginMetering(slot: number): void;
  takeConsumerDeliveries(slot: number): number;
  takeInput(slot: number): number;
  unparsedLength(): number;
  bodyRoom(slot: number): number;
  bodyTarget(slot: number): number;
  bodyTook(slot: number, count: number): number;
  windowTarget(slot: number): number;
  ingest(slot: number, length: number, nowMillis: number): number;
  resume(slot: number): number;
  now(): number;
  saveInput(slot: number): number;
  stalledBy(): number;
  takeStall(): number;
  recordReceivers(isOn: number): void;
  takeReceiver(): number;
  takeFullLink(): number;
  write(slot: number, start: number, length: number): number;
  takeTouched(): number;
  countTouched(): number;
  outboxOffset(slot: number): number;
  outboxLength(slot: number): number;
  took(slot: number, count: number): void;
  pendingBytes(slot: number): number;
  setAvoided(slot: number, isAvoided: number): void;
  detachOutbox(slot: number): number;
  setCeiling(slot: number, bytes: number): void;
  setStallBytes(bytes: number): void;
  setMaxPending(bytes: number, linkBytes: number): void;
  takeOverflowed(): number;
  rowCount(): number;
  plainGets(row: number, prefixLength: number, max: number): number;
  plainRows(row: number, longest: number, max: number): number;
  clearRows(): void;
  stage(length: number): number;
  stageLendable(length: number): number;
  unstage(): void;
  arenaBytes(): number;
  arenaInUse(): number;
  outboxBytes(): number;
  bytesOnLoan(): number;
  idleBlocks(): number;
  coolBlock(): number;
  idlePieces(): number;
  nextIdlePiece(piece: number): number;
  idleStart(piece: number): number;
  idleLength(piece: number): number;
  takenBytes(): number;
  missingBlocks(wanted: number): number;
  takeCold(): number;
  releaseWarm(block: number): void;
  blockLength(): number;
  publishInternal(
    account: number,
    origin: number,
    subject: number,
    subjectLength: number,
    reply: number,
    replyLength: number,
    payload: number,
    headerLength: number,
    payloadLength: number,
    skipsShadows: number,
    via: number,
  ): number;
  deliverInternal(
    account: number,
    parts: number,
    subjectLength: number,
    displayLength: number,
    replyLength: number,
    headerLength: number,
    bodyLength: number,
    isOnce: number,
  ): number;
  deliverBatch(
    account: number,
    layout: number,
    records: number,
    recordsLength: number,
    prefix: number,
    prefixLength: number,
    filterLength: number,
    firstSequence: number,
    sequenceCount: number,
    consumerSequence: number,
    pending: number,
    maxMessages: number,
    targetCount: number,
    extraBytes: number,
  ): number;
  storedRepliesAddress(): number;
  sendStoredReplies(account: number, count: number): number;
  readAcks(row: number, prefixLength: number, below: number): number;
  targetsAddress(): number;
  rangesAddress(): number;
  rangeCount(): number;
  forward(
    row: number,
    account: number,
    origin: number,
    subject: number,
    subjectLength: number,
    reply: number,
    replyLength: number,
    via: number,
  ): number;
  openAnswers(): number;
  nextAnswer(answers: number, previous: number): number;
  closeAnswers(answers: number): void;
  setAnswerText(answers: number, start: number, length: number): number;
  answerNumber(
    answers: number,
    ticket: number,
    value: number,
    to: number,
    toLength: number,
  ): number;
  answerRows(answers: number, ticket: number, value: number, row: number, count: number): number;
  answerWith(
    answers: number,
    ticket: number,
    fate: number,
    parts: number,
    toLength: number,
    headerLength: number,
    bodyLength: number,
  ): number;
  releaseAnswers(answers: number, account: number, ticket: number): number;
  failAnswers(answers: number, account: number, body: number, bodyLength: number): void;
  publishMapped(slot: number, subject: number, subjectLength: number): number;
  publishTraced(
    slot: number,
    subject: number,
    subjectLength: number,
    delivers: number,
    payload: number,
    headerLength: number,
    bodyLength: number,
  ): number;
  makeLink(slot: number, kind: number, flags: number, cluster: number, clusterLength: number): void;
  nameAccount(account: number, name: number, length: number): void;
  takePassedTo(): number;
  nameImportGroup(slot: number, name: number, length: number): void;
  advertiseMapping(slot: number, subject: number, length: number): void;
  setRemoteAccountName(account: number, name: number, length: number): void;
  subscribeLink(
    slot: number,
    account: number,
    subject: number,
    subjectLength: number,
    queue: number,
    queueLength: number,
    weight: number,
    cluster: number,
    clusterLength: number,
  ): number;
  unsubscribeLink(
    slot: number,
    account: number,
    subject: number,
    subjectLength: number,
    queue: number,
    queueLength: number,
    cluster: number,
    clusterLength: number,
  ): void;
  followMessage(block: number, length: number, hops: number, isOnly: number): void;
  leaveMessage(): number;
  nameGateway(hashes: number, length: number): void;
  nameIntroduction(text: number, length: number): void;
  namePeer(slot: number, hash: number, length: number): void;
  setDedicatedRoute(account: number, isDedicated: number): void;
  divertAccount(slot: number, account: number, to: number): void;
  setDistance(slot: number, microseconds: number): void;
  startAdvertising(slot: number, share: number, shares: number): void;
  advertiseMore(slot: number): number;
  publishFromLink(
    slot: number,
    account: number,
    subject: number,
    subjectLength: number,
    reply: number,
    replyLength: number,
    queues: number,
    queuesLength: number,
    cluster: number,
    clusterLength: number,
    payload: number,
    headerLength: number,
    payloadLength: number,
    isMappedFromHub: number,
  ): number;
  sendNoResponders(
    slot: number,
    reply: number,
    replyLength: number,
    subject: number,
    subjectLength: number,
  ): void;
  insertedCount(): number;
  removedCount(): number;
  matchedCount(): number;
  cacheHits(): number;
  cachedSubjectCount(): number;
  largestFanout(): number;
  averageFanout(): number;
  subscribe(
    slot: number,
    account: number,
    subject: number,
    subjectLength: number,
    queue: number,
    queueLength: number,
    sid: number,
    sidLength: number,
    filtersDenied: number,
    alsoDenied: number,
  ): number;
  assignHold(subscription: number, role: number, key: number): void;
  beginRelease(key: number, isLocal: number): void;
  endHeld(): void;
  setLogsTraffic(account: number, isOn: number): void;
  trafficLogStart(isOlder: number): number;
  trafficLogBytes(isOlder: number): number;
  trafficLogPosition(): number;
  payloadRingStart(): number;
  payloadRingPosition(): number;
  openTally(account: number, reply: number, length: number, mutes: number): number;
  closeTally(tally: number): void;
  subscribeInternal(
    account: number,
    subject: number,
    subjectLength: number,
    queue: number,
    queueLength: number,
    receiver: number,
    source: number,
  ): number;
  addShadow(
    primary: number,
    account: number,
    subject: number,
    subjectLength: number,
    show: number,
    showLength: number,
    importNumber: number,
  ): number;
  setDeliveryCount(subscription: number, delivered: number, max: number): void;
  unsubscribe(subscription: number): void;
  findSubscription(slot: number, sid: number, sidLength: number): number;
  firstSubscriptionOf(slot: number): number;
  nextSubscriptionOf(subscription: number): number;
  subscriptionField(subscription: number, field: number): number;
  subscriptionSubject(subscription: number): number;
  subjectText(): number;
  subscriptionQueue(subscription: number): number;
  subscriptionCluster(subscription: number): number;
  hasInterest(account: number, subject: number, subjectLength: number): number;
  awaitsResponse(account: number, subject: number, subjectLength: number): number;
  hasListener(
    account: number,
    subject: number,
    subjectLength: number,
    queue: number,
    queueLength: number,
  ): number;
  matchInto(account: number, subject: number, subjectLength: number): number;
  collected(): number;
  walkAccount(account: number, limit: number): number;
}

/** Handles and addresses above 2^31 come back negative. */
export function unsigned(value: number): number {
  return value >>> 0;
}

/** Must match `readableEnd` in assembly/memory/layout.ts. */
const maxReadable = 0x7fff0000;

export interface MemoryViews {
  /**
   * The whole memory, only for writing to sockets: accessing single bytes of such a large view is
   * slow in the runtime.
   */
  readonly all: Uint8Array;
  /** The view to use for reading. */
  readonly bytes: Uint8Array;
  readonly words: Int32Array;
}

export function viewsOf({ buffer }: WebAssembly.Memory): MemoryViews {
  const readable = Math.min(buffer.byteLength, maxReadable);
  return {
    all: new Uint8Array(buffer),
    bytes: new Uint8Array(buffer, 0, readable),
    words: new Int32Array(buffer, 0, readable / 4),
  };
}

/** Maximum and minimum size of a fabric's memory, in 64 KiB pages. */
const maxPages = 65_535;
const fewestPages = 4096;
const pageBytes = 64 * 1024;

/**
 * Reserves `bytes` of address space; pages use physical memory only once they are touched. Throws
 * FabricFull.
 */
export function instantiate(module: WebAssembly.Module, bytes: number): FabricExports {
  const pages = Math.min(Math.max(Math.ceil(bytes / pageBytes), fewestPages), maxPages);
  const memory = reserve(pages);
  const { exports } = new WebAssembly.Instance(module, { env: { abort: stopped, memory } });
  return { ...(exports as unknown as FabricExports), memory };
}

function stopped(): never {
  throw new AssertionError("a WASM module stopped on an assertion");
}

function reserve(pages: number): WebAssembly.Memory {
  try {
    return new WebAssembly.Memory({ initial: pages, maximum: pages });
  } catch (failure) {
    throw outOfAddresses(failure);
  }
}

/** A process has limited address space for WASM memories. */
function outOfAddresses(failure: unknown): unknown {
  const text =
    "no address space left for another server in this process: check ulimit -d, vm.overcommit_memory and the memory limit, which must be at least 128 MiB";
  return failure instanceof RangeError ? new FabricFull("fabric-full", text, failure) : failure;
}

/** What assembly/checksum.ts exports. */
export interface ChecksumExports {
  readonly memory: WebAssembly.Memory;
  windowStart(): number;
  windowBytes(): number;
  roomStart(): number;
  checksum(start: number, length: number): bigint;
  begin(): void;
  addWindow(): void;
  finish(length: number): bigint;
  sealRecords(start: number, length: number, salt: bigint): void;
  checkRecords(start: number, length: number, salt: bigint): number;
  highwayBegin(): void;
  highwayAdd(length: number): void;
  highwayFinish(): bigint;
  highwayCheckRecords(length: number): number;
}

/** Pages for the 1 MiB window and the data before it. The space for callers is added to this. */
const checksumPages = 32;

/**
 * Reserves `roomBytes` of address space for callers; pages use physical memory only once they are
 * touched.
 */
export function instantiateChecksum(
  module: WebAssembly.Module,
  roomBytes: number,
): ChecksumExports {
  const memory = reserve(checksumPages + Math.ceil(roomBytes / pageBytes));
  const { exports } = new WebAssembly.Instance(module, { env: { abort: stopped, memory } });
  return { ...(exports as unknown as ChecksumExports), memory };
}
