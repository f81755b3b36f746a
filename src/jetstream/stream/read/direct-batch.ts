// Serves direct gets for multiple messages: a batch from a start position, or the last messages of several subjects. A response
// pauses while the client's connection has too much buffered output, and while a message is being downloaded.

import type { Gradual } from "../../../base/gradual.ts";
import type { ReplyTo } from "../../../base/stored-reply.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import {
  findNearby,
  isAwaited,
  type ReadResult,
  readListed,
  readNext,
} from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { DirectGetRequest } from "./direct-get-request.ts";
import { type DirectResponder, keptReply, missingStatus, noHeaders } from "./direct-responder.ts";
import { findLastMessages } from "./last-messages.ts";
import { locateNext } from "./located-get.ts";

/** After this many messages, a response continues in the background. */
const maxSentAtOnce = 1024;

/** A search or count that the response waits for. */
interface AwaitedScan<Result> {
  readonly work: Gradual<Result>;
  result: Result | "unavailable";
}

/** A read that was "unavailable". `repeat` reads into `message` again. */
interface BlockedRead {
  readonly message: MessageView;
  readonly repeat: () => ReadResult;
}

/** Sends a response. It yields null wherever it may pause, and a blocked read or a scan, for whose result it waits. */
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
  request: DirectGetRequest,
): void {
  const { store, accountClient, scans } = responder.stream;
  const sender = new BatchSender(responder, to, request);
  const steps = (request.multi_last.length > 0 ? sendLastOfEach : sendBatch)(
    sender,
    store,
    request,
  );
  const onWritable = (): void => {
    if (!accountClient.mustWait(onWritable)) {
      resume("found");
    }
  };
  /** Returns true if the scan has ended at once. Otherwise the response resumes when it ends. */
  const endsAtOnce = (scan: AwaitedScan<unknown>): boolean => {
    let [hasEnded, isWaiting] = [false, false];
    scans.request(scan.work, (result) => {
      scan.result = result;
      hasEnded = true;
      if (isWaiting) {
        resume("found");
      }
    });
    isWaiting = true;
    return hasEnded;
  };
  const mayContinue = (awaited: BlockedRead | AwaitedScan<unknown> | null): boolean =>
    awaited === null
      ? !accountClient.mustWait(onWritable)
      : "work" in awaited && endsAtOnce(awaited);
  const resume = (result: ReadResult): void => {
    let step = steps.next(result);
    while (step.done !== true && mayContinue(step.value)) {
      step = steps.next(result);
    }
    if (step.value && "repeat" in step.value) {
      const { message, repeat } = step.value;
      const attempt = (): boolean => {
        const repeated = repeat();
        if (repeated !== "unavailable") {
          resume(repeated);
        }
        return repeated !== "unavailable";
      };
      responder.awaitDownload(message, attempt, (status) => sender.status(status));
    }
  };
  resume("found");
}

/** Sends the messages and statuses of both kinds of batch. */
class BatchSender {
  sent = 0;
  readonly #responder: DirectResponder;
  readonly #to: ReplyTo;
  readonly #hasMetadata: boolean;
  #bytesLeft: number;
  /** The sequence last sent, or 0 if there is none. */
  #lastSequence = 0;
  #isHeld = false;

  constructor(responder: DirectResponder, to: ReplyTo, request: DirectGetRequest) {
    this.#responder = responder;
    this.#to = keptReply(to);
    this.#hasMetadata = !request.no_hdr;
    this.#bytesLeft = request.max_bytes || responder.stream.settings.maxPending;
  }

  /** Returns false once the byte limit has been reached. */
  send(message: MessageView, pending: number): boolean {
    let headers = noHeaders;
    if (this.#hasMetadata) {
      const metadata = this.#responder.beginHeaders(message, "batch");
      metadata.line("Nats-Num-Pending: ", pending);
      metadata.line("Nats-Last-Sequence: ", this.#lastSequence);
      headers = metadata.end();
    }
    // Once one message waits to become durable, all later ones must wait too, to keep the order.
    this.#isHeld ||= this.#responder.isHeld(message.sequence);
    this.#responder.send(this.#to, headers, message, this.#isHeld);
    this.sent++;
    this.#lastSequence = message.sequence;
    this.#bytesLeft -= message.subjectLength + message.headerLength + message.bodyLength;
    return this.#bytesLeft > 0;
  }

  status(status: string): void {
    this.#responder.sendStatus(this.#to, status, this.#isHeld);
  }

  /** Sends the end-of-batch status. `more` holds further header lines. */
  end(pending: number, more = ""): void {
    this.status(
      `204 EOB\r\nNats-Num-Pending: ${pending}\r\nNats-Last-Sequence: ${this.#lastSequence}${more}`,
    );
  }
}

function* sendBatch(sender: BatchSender, store: MessageStore, request: DirectGetRequest): Steps {
  const { next_by_subj: subject, batch } = request;
  const filter = subject === "" ? SubjectFilter.all : new SubjectFilter([subject]);
  const start = startOf(store, request);
  let next = start === "unavailable" ? 1 : Math.max(1, start);
  const matching = yield* scanned(store.search.count(filter, next));
  if (start === "unavailable" || matching === "unavailable") {
    return sender.status(missingStatus.unavailable);
  }
  const { lastSequence } = store.state;
  const message = new MessageView();
  const repeat = (): ReadResult => readNext(store, filter, next, message);
  for (let hasRoom = true; hasRoom && sender.sent < batch; ) {
    if (sender.sent > 0) {
      yield null;
    }
    const located = yield* locatedFrom(store, filter, next, sender.sent);
    if (located === "unavailable") {
      return sender.status(missingStatus.unavailable);
    }
    next = located;
    const first = repeat();
    const result = first === "unavailable" ? yield { message, repeat } : first;
    if (result === "absent" && sender.sent > 0) {
      break;
    }
    if (result !== "found") {
      return sender.status(missingStatus[result]);
    }
    next = message.sequence + 1;
    hasRoom = sender.send(message, Math.max(0, matching - sender.sent - 1));
  }
  const hasGrown = store.state.lastSequence > lastSequence;
  const pending = hasGrown
    ? yield* scanned(store.search.count(filter, next))
    : Math.max(0, matching - sender.sent);
  return pending === "unavailable" ? sender.status(missingStatus.unavailable) : sender.end(pending);
}

/** Returns a sequence from which the next match is near. */
function* locatedFrom(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  sent: number,
): Steps<number | "unavailable"> {
  const nearby = filter.isAll ? from : findNearby(store, filter, from);
  // A filter may pass many records for each match.
  const maxSent = filter.isAll ? maxSentAtOnce : maxSentAtOnce / 16;
  if (sent % maxSent === maxSent - 1 && (yield* scanned(nextStep())) === "unavailable") {
    return "unavailable";
  }
  return nearby === 0 ? yield* scanned(locateNext(store, filter, from)) : from;
}

function* sendLastOfEach(
  sender: BatchSender,
  store: MessageStore,
  request: DirectGetRequest,
): Steps {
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
  if (lasts === null || lasts.sequences.length === 0) {
    return sender.status(lasts === null ? "413 Too Many Results" : "404 No Results");
  }
  const { sequences: found, upTo } = lasts;
  const message = new MessageView();
  let pending = found.length;
  const repeat = (): ReadResult => readListed(store, found, found.length - 1 - pending, message);
  for (const sequence of found) {
    if (sender.sent > 0) {
      yield null;
    }
    pending--;
    const first = sequence < request.seq ? "absent" : repeat();
    const result = first === "unavailable" ? yield { message, repeat } : first;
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
 * Finds the first message stored at or after a given time, with nanosecond precision. Returns the last sequence + 1 if there is
 * no such message.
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
