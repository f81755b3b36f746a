// Serves direct gets for multiple messages: a batch from a start position, or the last messages of
// several subjects. A response pauses while the client's connection has too much buffered output,
// and while a message is being loaded or downloaded.

import type { Gradual } from "../../../base/gradual.ts";
import { countBelow } from "../../../base/lists.ts";
import type { BatchProgress, ReplyTo } from "../../../base/stored-reply.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { maxStepCost } from "../../store/index/search-costs.ts";
import {
  isAwaited,
  isTimeCold,
  type ReadResult,
  readListed,
  readNearby,
  readNext,
} from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { DirectGetRequest } from "./direct-get-request.ts";
import { type DirectResponder, keptReply, missingStatus, noHeaders } from "./direct-responder.ts";
import { findLastMessages } from "./last-messages.ts";
import { locateAtOnce, locateNext, matchesAll } from "./located-get.ts";
import type { GetOrigin } from "./waiting-gets.ts";

/** After this many messages, a response continues in the background. */
const maxSentAtOnce = 1024;

/** A search or count that the response waits for. */
interface AwaitedScan<Result> {
  readonly work: Gradual<Result>;
  result: Result | "unavailable";
}

/** A read that was "unavailable", or that must follow the connection's earlier gets. */
interface BlockedRead {
  readonly repeat: () => ReadResult;
  /** Lists the next messages of the response, in ascending order. */
  readonly upcoming: () => readonly number[];
}

/**
 * Sends a response. It yields null wherever it may pause, and a blocked read or a scan, for whose
 * result it waits.
 */
type Steps<Result = void> = Generator<
  BlockedRead | AwaitedScan<unknown> | null,
  Result,
  ReadResult
>;

function* scanned<Result>(work: Gradual<Result>): Steps<Result | "unavailable"> {
  const scan: AwaitedScan<Result> = { work, result: "unavailable" };
  yield scan;
  return scan.result;
}

function* nextStep(): Gradual<void> {
  yield;
}

/** Returns the sequence at which a request starts, or 0 if it gives none. */
export function startOf(store: MessageStore, request: DirectGetRequest): number | "unavailable" {
  const { start_time: time, seq } = request;
  return time === null ? seq : attemptRead(() => sequenceAtNanos(store, time));
}

/** Serves a request that has `batch` or `multi_last`. */
export function serveMany(
  responder: DirectResponder,
  to: ReplyTo,
  origin: GetOrigin,
  request: DirectGetRequest,
): void {
  new BatchResponse(responder, new BatchSender(responder, to, request), origin, request).resume(
    "found",
  );
}

/** Runs the steps of one response, and resumes them after each kind of wait. */
class BatchResponse {
  readonly message: MessageView = new MessageView("ahead");
  readonly sender: BatchSender;
  /**
   * The messages that were next when the response first waited. They are sent even if they are
   * removed meanwhile.
   */
  pinned: readonly number[] = [];
  readonly #responder: DirectResponder;
  readonly #origin: GetOrigin;
  readonly #steps: Steps;
  /** The cost of the store's searches when the current step began. */
  #costBefore: number;

  constructor(
    responder: DirectResponder,
    sender: BatchSender,
    origin: GetOrigin,
    request: DirectGetRequest,
  ) {
    const send = request.multi_last.length > 0 ? sendLastOfEach : sendBatch;
    this.#responder = responder;
    this.sender = sender;
    this.#origin = origin;
    this.#costBefore = responder.stream.store.search.cost;
    this.#steps = send(this, responder.stream.store, request);
  }

  get isAfterOtherGets(): boolean {
    return this.#responder.stream.waitingGets.has(this.#origin);
  }

  /**
   * Returns true if the next message must wait for another step. A filter may pass many records for
   * each match.
   */
  endsStep(): boolean {
    const { cost } = this.#responder.stream.store.search;
    const isDue =
      cost - this.#costBefore >= maxStepCost ||
      this.sender.sent % maxSentAtOnce === maxSentAtOnce - 1;
    if (isDue) {
      this.#costBefore = cost;
    }
    return isDue;
  }

  resume(result: ReadResult): void {
    const blocked = this.#run(result);
    if (blocked !== null) {
      this.#enqueue(blocked);
    }
  }

  /** Returns null if the response has ended, or will be resumed by a scan or by its client. */
  #run(result: ReadResult): BlockedRead | null {
    let step = this.#steps.next(result);
    while (step.done !== true && this.#mayContinue(step.value)) {
      step = this.#steps.next(result);
    }
    if (step.done === true) {
      this.#unpin();
    }
    return step.value && "repeat" in step.value ? step.value : null;
  }

  #enqueue(first: BlockedRead): void {
    const { store, waitingGets } = this.#responder.stream;
    const { message } = this;
    if (this.pinned.length === 0) {
      this.pinned = first.upcoming();
      for (const sequence of this.pinned) {
        store.pins?.pin(sequence);
      }
    }
    let blocked: BlockedRead | null = first;
    const attempt = (mayWait: boolean): boolean => {
      message.coldMode = mayWait ? "ahead" : "blocking";
      while (blocked !== null) {
        message.isCold = false;
        const result = blocked.repeat();
        if (result !== "unavailable") {
          blocked = this.#run(result);
        } else if (message.isCold) {
          return false;
        } else {
          this.#awaitDownload(blocked);
          break;
        }
      }
      return true;
    };
    waitingGets.add(this.#origin, {
      sequence: this.sender.sent === 0 ? (this.pinned[0] ?? 0) : 0,
      attempt,
    });
  }

  #awaitDownload({ repeat }: BlockedRead): void {
    const attempt = (): boolean => {
      const repeated = repeat();
      if (repeated !== "unavailable") {
        this.resume(repeated);
      }
      return repeated !== "unavailable";
    };
    this.#responder.awaitDownload(this.message, attempt, (status) => {
      this.#unpin();
      this.sender.status(status);
    });
  }

  #unpin(): void {
    for (const sequence of this.pinned) {
      this.#responder.stream.store.pins?.unpin(sequence);
    }
    this.pinned = [];
  }

  readonly #onWritable = (): void => {
    if (this.#mayContinue(null)) {
      this.resume("found");
    }
  };

  #mayContinue(awaited: BlockedRead | AwaitedScan<unknown> | null): boolean {
    return awaited === null
      ? !this.#responder.stream.accountClient.mustWait(this.#onWritable)
      : "work" in awaited && this.#endsAtOnce(awaited);
  }

  /** Returns true if the scan has ended at once. Otherwise the response resumes when it ends. */
  #endsAtOnce(scan: AwaitedScan<unknown>): boolean {
    let [hasEnded, isWaiting] = [false, false];
    this.#responder.stream.scans.request(scan.work, (result) => {
      scan.result = result;
      hasEnded = true;
      if (isWaiting) {
        this.resume("found");
      }
    });
    isWaiting = true;
    return hasEnded;
  }
}

function* afterOtherGets(response: BatchResponse, upcoming: BlockedRead["upcoming"]): Steps {
  if (response.isAfterOtherGets) {
    yield { repeat: () => "found", upcoming };
  }
}

/** Loads the records that a search for this time reads. */
function* loadingTime(
  { message }: BatchResponse,
  store: MessageStore,
  nanos: bigint | null,
): Steps {
  const repeat = (): ReadResult => (isTimeCold(store, nanos, message) ? "unavailable" : "found");
  if (repeat() === "unavailable") {
    yield { repeat, upcoming: () => [] };
  }
}

/** Sends the messages and statuses of both kinds of batch. */
class BatchSender {
  sent = 0;
  readonly #responder: DirectResponder;
  readonly #to: ReplyTo;
  readonly #hasMetadata: boolean;
  readonly #progress: BatchProgress = { pending: 0, lastSequence: 0 };
  #bytesLeft: number;
  #awaitsSync = false;

  constructor(responder: DirectResponder, to: ReplyTo, request: DirectGetRequest) {
    this.#responder = responder;
    this.#to = { ...keptReply(to), batchProgress: this.#progress };
    this.#hasMetadata = !request.no_hdr;
    this.#bytesLeft = request.max_bytes || responder.stream.settings.maxPending;
  }

  /** Returns false once the byte limit has been reached. */
  send(message: MessageView, pending: number): boolean {
    this.#progress.pending = pending;
    // Once one message waits to become durable, all later ones must wait too, to keep the order.
    this.#awaitsSync ||= this.#responder.awaitsSync(message.sequence);
    if (this.#hasMetadata) {
      this.#responder.sendStored(this.#to, message, this.#awaitsSync);
    } else {
      this.#responder.send(this.#to, noHeaders, message, this.#awaitsSync);
    }
    this.sent++;
    this.#progress.lastSequence = message.sequence;
    this.#bytesLeft -= message.subjectLength + message.headerLength + message.bodyLength;
    return this.#bytesLeft > 0;
  }

  status(status: string): void {
    this.#responder.sendStatus(this.#to, status, this.#awaitsSync);
  }

  /** Sends the end-of-batch status. `more` contains further header lines. */
  end(pending: number | "unavailable", more = ""): void {
    if (pending === "unavailable") {
      this.status(missingStatus.unavailable);
      return;
    }
    this.status(
      `204 EOB\r\nNats-Num-Pending: ${pending}\r\nNats-Last-Sequence: ${this.#progress.lastSequence}${more}`,
    );
  }
}

interface BatchStart {
  readonly filter: SubjectFilter;
  /** There is no match between the requested start and this sequence. */
  readonly from: number;
  /** The number of matches, and the stream's last sequence when they were counted. */
  readonly matching: number;
  readonly lastSequence: number;
}

/** Returns null if a message cannot be read. */
function* startOfBatch(
  response: BatchResponse,
  store: MessageStore,
  request: DirectGetRequest,
): Steps<BatchStart | null> {
  const { next_by_subj: subject } = request;
  const filter = subject === "" ? SubjectFilter.all : new SubjectFilter([subject]);
  yield* loadingTime(response, store, request.start_time);
  const start = startOf(store, request);
  if (start === "unavailable") {
    return null;
  }
  const from = Math.max(1, start);
  const matching = yield* scanned(store.search.count(filter, from));
  if (matching === "unavailable") {
    return null;
  }
  const isPattern = !filter.isAll && filter.literal === null;
  const first = isPattern ? locateAtOnce(store, filter, from, response.message) : 0;
  return { filter, from: first || from, matching, lastSequence: store.state.lastSequence };
}

function* sendBatch(
  response: BatchResponse,
  store: MessageStore,
  request: DirectGetRequest,
): Steps {
  const { sender, message } = response;
  const { batch } = request;
  const start = yield* startOfBatch(response, store, request);
  if (start === null) {
    return sender.status(missingStatus.unavailable);
  }
  const { filter, matching } = start;
  let next = start.from;
  const upcoming = (): number[] => presentFrom(store, next, batch - sender.sent);
  const repeat = (): ReadResult =>
    readRemoved(response, store, filter, next) ? "found" : readNext(store, filter, next, message);
  yield* afterOtherGets(response, upcoming);
  for (let hasRoom = true; hasRoom && sender.sent < batch;) {
    if (sender.sent > 0) {
      yield null;
    }
    const isPaused = response.endsStep();
    let first = isPaused ? "far" : readIfNear(response, store, filter, next);
    if (first === "far") {
      const located = yield* locateInSteps(response, store, filter, next, isPaused);
      if (located === "unavailable") {
        return sender.status(missingStatus.unavailable);
      }
      next = located;
      first = repeat();
    }
    const result = first === "unavailable" ? yield { repeat, upcoming } : first;
    if (result === "absent" && sender.sent > 0) {
      break;
    }
    if (result !== "found") {
      return sender.status(missingStatus[result]);
    }
    next = message.sequence + 1;
    hasRoom = sender.send(message, Math.max(0, matching - sender.sent - 1));
  }
  sender.end(yield* pendingAfter(store, start, next, sender.sent));
}

function* pendingAfter(
  store: MessageStore,
  { filter, matching, lastSequence }: BatchStart,
  next: number,
  sent: number,
): Steps<number | "unavailable"> {
  return store.state.lastSequence > lastSequence
    ? yield* scanned(store.search.count(filter, next))
    : Math.max(0, matching - sent);
}

function presentFrom(store: MessageStore, from: number, count: number): number[] {
  const sequences: number[] = [];
  let at = store.nextPresent(from);
  while (Number.isFinite(at) && sequences.length < Math.min(count, maxSentAtOnce)) {
    sequences.push(at);
    at = store.nextPresent(at + 1);
  }
  return sequences;
}

/** Reads the first pinned message at or after `from`, if it has been removed and matches. */
function readRemoved(
  { pinned, message }: BatchResponse,
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
): boolean {
  const sequence = pinned.length === 0 ? undefined : pinned[countBelow(pinned, from)];
  return (
    sequence !== undefined &&
    store.pins?.readCopy(sequence, message) === true &&
    filter.matchesAt(message.bytes, message.subjectStart, message.subjectLength)
  );
}

function readIfNear(
  response: BatchResponse,
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
): ReadResult | "far" {
  if (readRemoved(response, store, filter, from)) {
    return "found";
  }
  return matchesAll(store, filter)
    ? readNext(store, filter, from, response.message)
    : readNearby(store, filter, from, response.message);
}

/** Returns a sequence from which the next match is near. With `isPaused`, it begins a new step. */
function* locateInSteps(
  response: BatchResponse,
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  isPaused: boolean,
): Steps<number | "unavailable"> {
  if (isPaused && (yield* scanned(nextStep())) === "unavailable") {
    return "unavailable";
  }
  const isNear = isPaused && readIfNear(response, store, filter, from) !== "far";
  return isNear ? from : yield* scanned(locateNext(store, filter, from, "lookup"));
}

function* sendLastOfEach(
  response: BatchResponse,
  store: MessageStore,
  request: DirectGetRequest,
): Steps {
  const { sender, message } = response;
  yield* loadingTime(response, store, request.up_to_time);
  // The search could pass a lost message just before it is restored.
  const ceiling = isAwaited(store, 0)
    ? "unavailable"
    : attemptRead(() => ceilingOf(store, request));
  const lasts =
    ceiling === "unavailable"
      ? ceiling
      : yield* scanned(findLastMessages(store, request.multi_last, ceiling));
  if (lasts === "unavailable" || isAwaited(store, 0)) {
    return sender.status(missingStatus.unavailable);
  }
  const upcoming = (): number[] => Array.from(lasts?.sequences ?? []);
  yield* afterOtherGets(response, upcoming);
  if (lasts === null || lasts.sequences.length === 0) {
    return sender.status(lasts === null ? "413 Too Many Results" : "404 No Results");
  }
  const { sequences: found, upTo } = lasts;
  let pending = found.length;
  const repeat = (): ReadResult => {
    const at = found.length - 1 - pending;
    const isCopied = response.pinned.length > 0 && store.pins?.readCopy(found[at] ?? 0, message);
    return isCopied ? "found" : readListed(store, found, at, message);
  };
  for (const sequence of found) {
    if (sender.sent > 0) {
      yield null;
    }
    pending--;
    const first = sequence < request.seq ? "absent" : repeat();
    const result = first === "unavailable" ? yield { repeat, upcoming } : first;
    if (result === "found" && (!sender.send(message, pending) || sender.sent === request.batch)) {
      break;
    }
  }
  sender.end(pending, `\r\nNats-UpTo-Sequence: ${upTo}`);
}

/** Returns the highest sequence to consider, 0 if no message is old enough, or null for all. */
function ceilingOf(store: MessageStore, request: DirectGetRequest): number | null {
  if (request.up_to_time === null) {
    return request.up_to_seq || null;
  }
  const after = sequenceAtNanos(store, request.up_to_time);
  return after <= store.state.firstSequence ? 0 : after - 1;
}

/**
 * Finds the first message stored at or after a given time, with nanosecond precision. Returns the
 * last sequence + 1 if there is no such message.
 */
function sequenceAtNanos(store: MessageStore, nanos: bigint): number {
  const micros = nanos / bigNanosPerMicro;
  const rest = Number(nanos - micros * bigNanosPerMicro);
  let sequence = store.sequenceAt(Number(micros));
  const message = new MessageView();
  while (
    rest > 0 &&
    store.describeNext(SubjectFilter.all, sequence, message) &&
    message.timeMicros === Number(micros) &&
    message.restNanos < rest
  ) {
    sequence = message.sequence + 1;
  }
  return sequence;
}
