// Publishes the messages that a consumer gives up on to its dead letter subject, and acknowledges
// each once its dead letter is durable. Until then the consumer's delivery state lists the message
// in `ledger.exceeded`, so after a crash or a leader change it is sent again with the same message
// ID and stored only once. A message that expires before its first delivery stays in the stream
// until its dead letter is stored.

import { utf8Text } from "../../base/bytes.ts";
import { bigNanosPerMicro, microsPerMilli } from "../../base/time-units.ts";
import { Timer } from "../../base/timer.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { headerValue } from "../../protocol/headers.ts";
import { type AccountClient, noSubscription } from "../client/account-client.ts";
import { isReservedDestination } from "../reserved-destination.ts";
import { readMessage } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import type { RemovalGuard } from "../stream/removal/protected-messages.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { DeadLetterStatus } from "./consumer-status.ts";
import {
  type DeadLetterReason,
  deadLetterHeaders,
  isLooping,
  letterIdPrefix,
  refusalIn,
} from "./dead-letter.ts";

/**
 * The most dead letters in flight per consumer. After this many consecutive failures, sending
 * pauses until the next retry.
 */
const maxInFlight = 64;
/** The timeout for a publish acknowledgement. */
const replyTimeoutMillis = 5000;
/**
 * When #released grows beyond this, removed messages are pruned from it. A stream keeps at most
 * this many expired messages waiting for their dead letters (`maxProtected` in
 * protected-messages.ts).
 */
const maxRemembered = 1000;
/** The interval at which a persistent failure is logged. */
const logIntervalMillis = 60_000;

const noReply = "no stream responded";
const reserved = "the subject is reserved by the server";

interface Given {
  readonly reason: DeadLetterReason;
  readonly description: string;
}

/**
 * The most messages read. It is a few times the number of dead letters that a consumer can have in
 * flight.
 */
const maxScanned = 256;
const noMessage = 404;

interface LetterSearch {
  readonly accountClient: AccountClient;
  /** The dead letter subject. */
  readonly subject: string;
  /**
   * The prefix of the message IDs of the consumer's dead letters. The original's sequence follows
   * it.
   */
  readonly idPrefix: string;
  /** Whether the consumer still considers the dead letter for this sequence not stored. */
  isWaiting(sequence: number): boolean;
  /** `stored` is null if no stream responded. */
  onDone(stored: Set<number> | null): void;
}

export class DeadLetters implements RemovalGuard {
  readonly #core: ConsumerCore;
  readonly #retry = new Timer();
  readonly #view: MessageView = new MessageView();
  /**
   * A second view for inspecting messages, because #view may point to a message that is being sent.
   */
  readonly #passing: MessageView = new MessageView();
  /** The reason for each dead letter, which the ledger does not record. */
  readonly #reasons: Map<number, Given> = new Map();
  /** The sequences whose dead letters are waiting to be sent. */
  #due: number[];
  /** The sequences whose dead letters are due, failed or in flight. */
  readonly #owed: Set<number>;
  /** The sequences whose dead letters could not be stored and are waiting for a retry. */
  #failed: number[] = [];
  /** Messages that expired before their first delivery and are kept in the stream. */
  readonly #undelivered: Set<number> = new Set();
  /** Undelivered messages whose dead letters are stored. Other consumers may still protect them. */
  readonly #released: Set<number> = new Set();
  readonly #keeping: Disposable | undefined;
  readonly #inFlight: Map<number, Disposable> = new Map();
  #subject: string;
  /**
   * The sequences whose dead letters were already stored before this consumer started. Null until
   * that has been looked up.
   */
  #stored: Set<number> | null = null;
  #search: StoredLetters | null = null;
  #failuresInRow = 0;
  #loggedAt = Number.NEGATIVE_INFINITY;
  #loopLoggedAt = Number.NEGATIVE_INFINITY;
  #problem = "";
  #isScheduled = false;
  #hasEnded = false;

  /** Starts with the messages that the ledger already lists as exceeded. */
  constructor(core: ConsumerCore, subject: string) {
    this.#core = core;
    this.#subject = subject;
    const { exceeded, order } = core.ledger;
    this.#due = [...exceeded.keys()].filter((sequence) => !order?.blocked.has(sequence));
    this.#owed = new Set(this.#due);
    this.#keeping = core.deps.stream.protectedMessages?.keep(core.owner, this);
    this.#schedule();
  }

  /**
   * The number of dead letters that are not stored yet and the last error, or null if none is
   * waiting.
   */
  get status(): DeadLetterStatus | null {
    const waiting = this.#due.length + this.#failed.length + this.#inFlight.size;
    return waiting === 0 ? null : { waiting, problem: this.#problem };
  }

  /**
   * Sets the dead letter subject. A new subject triggers an immediate retry of the failed dead
   * letters.
   */
  sendTo(subject: string): void {
    if (subject !== this.#subject) {
      this.#subject = subject;
      this.#retry.stop();
      this.#tryAgain();
    }
  }

  stop(): void {
    this.#hasEnded = true;
    this.#keeping?.[Symbol.dispose]();
    this.#search?.[Symbol.dispose]();
    this.#retry.stop();
    for (const request of this.#inFlight.values()) {
      request[Symbol.dispose]();
    }
    this.#inFlight.clear();
  }

  /**
   * Queues a dead letter. If the message has been delivered, the ledger must already list it as
   * exceeded.
   */
  add(sequence: number, reason: DeadLetterReason, description = ""): void {
    this.#reasons.set(sequence, { reason, description });
    this.#due.push(sequence);
    this.#owed.add(sequence);
    this.#schedule();
  }

  isOwed(sequence: number): boolean {
    return this.#owed.has(sequence);
  }

  get isAnyOwed(): boolean {
    return this.#owed.size > 0;
  }

  protects(sequence: number): boolean {
    const { ledger, cursor } = this.#core;
    const index = ledger.pending.find(sequence);
    if (index !== -1) {
      // The removal will find the message given up, which does not count as missed.
      const limit = this.#core.deps.stream.limitRemovals?.limitOf(sequence) ?? null;
      if (limit !== null) {
        this.#core.noteMissed(limit, 1);
      }
      this.#core.giveUp(index, "expired");
      this.#core.owner.wantPump();
      return true;
    }
    if (ledger.exceeded.has(sequence)) {
      this.#core.unblock(sequence, "expired");
      return !this.#isLooping(sequence);
    }
    // Up to the sequence `resume`, a `last_per_subject` consumer delivers only the last message of
    // each subject. Messages in that range get no dead letter if they expire undelivered.
    const isBacklogged = ledger.order?.backlogged.has(sequence) === true;
    const isPassed = !isBacklogged && (sequence < cursor.next || sequence <= cursor.resume);
    if (isPassed || this.#released.has(sequence)) {
      return false;
    }
    if (!this.#undelivered.has(sequence)) {
      if (this.#isLooping(sequence)) {
        return false;
      }
      this.#undelivered.add(sequence);
      this.add(sequence, "expired");
    }
    return true;
  }

  /**
   * Defers sending to the end of the turn, because a delivery may be in progress and nothing else
   * may be published during it.
   */
  #schedule(): void {
    if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#atEndOfTurn(() => {
        this.#isScheduled = false;
        this.#sendDue();
      });
    }
  }

  #atEndOfTurn(action: () => void): void {
    const { turns, stream } = this.#core.deps;
    turns.add("dead letters", stream.guarded(action));
  }

  /**
   * A dead letter is sent only once the decision to give up is durable, so that the message is
   * never delivered after it.
   */
  #sendDue(): void {
    const free = maxInFlight - this.#inFlight.size;
    if (this.#hasEnded || this.#failuresInRow >= maxInFlight || free <= 0) {
      return;
    }
    if (isReservedDestination(this.#subject)) {
      this.#warnReservedSubject();
      return;
    }
    if (this.#stored === null && this.#due.length > 0) {
      this.#findStored();
      return;
    }
    const taken = this.#due.splice(0, free);
    for (const sequence of taken) {
      this.#inFlight.set(sequence, noSubscription);
    }
    // This also runs with nothing to send, to make the acknowledgements of stored dead letters
    // durable.
    this.#core.stateStore.whenDurable((failure) => {
      if (taken.length > 0) {
        this.#atEndOfTurn(() => this.#sendAll(taken, failure));
      }
    });
  }

  /**
   * A stored configuration can have a reserved subject that was never validated. Dead letters wait
   * until the subject is changed.
   */
  #warnReservedSubject(): void {
    if (this.#problem !== reserved) {
      const { where, deps } = this.#core;
      const subject = JSON.stringify(this.#subject);
      this.#problem = reserved;
      deps.log.warn(
        `JetStream consumer ${where}: dead letters cannot be stored on ${subject}: ${reserved}. ` +
          "The messages are kept until the consumer is given another dead letter subject",
      );
    }
  }

  /** Looks up which dead letters are already stored. Runs before the first one is sent. */
  #findStored(): void {
    if (this.#search !== null || this.#retry.isRunning) {
      return;
    }
    const { ledger, deps } = this.#core;
    const { stream, name, createdNanos } = deps;
    this.#search = new StoredLetters({
      accountClient: stream.accountClient,
      subject: this.#subject,
      idPrefix: letterIdPrefix(stream.name, name, createdNanos),
      isWaiting: (sequence) => ledger.exceeded.has(sequence) || this.#undelivered.has(sequence),
      onDone: (stored) => {
        this.#search = null;
        this.#stored = stored;
        if (stored === null) {
          this.#warn(noReply);
        } else {
          this.#schedule();
        }
      },
    });
    this.#search.start();
  }

  #sendAll(sequences: readonly number[], failure: string | null): void {
    for (const sequence of sequences) {
      if (this.#hasEnded) {
        return;
      }
      if (failure === null) {
        this.#send(sequence);
      } else {
        this.#fail(sequence, failure);
      }
    }
  }

  #send(sequence: number): void {
    const { ledger, deps } = this.#core;
    const { stream, name, createdNanos } = deps;
    const isWaiting = this.#undelivered.has(sequence) && this.#core.isUndelivered(sequence);
    const deliveries = ledger.exceeded.get(sequence) ?? (isWaiting ? 0 : undefined);
    const view = this.#view;
    const result = deliveries === undefined ? "absent" : readMessage(stream.store, sequence, view);
    if (result === "unavailable" && this.#awaitDownload(sequence)) {
      return;
    }
    if (deliveries === undefined || result !== "found") {
      if (
        result === "unavailable" ||
        (deliveries !== undefined && stream.store.isPresent(sequence))
      ) {
        this.#fail(sequence, "the message cannot be read");
      } else {
        // The message has since been acknowledged or removed from the stream.
        this.#forget(sequence);
      }
      return;
    }
    if (this.#stored?.delete(sequence)) {
      this.#settle(sequence);
      return;
    }
    if (isLooping(view.headers)) {
      this.#abandon(sequence);
      return;
    }
    const given = this.#reasons.get(sequence);
    const headers = deadLetterHeaders(view, {
      stream: stream.name,
      consumer: name,
      consumerCreatedNanos: createdNanos,
      reason: given?.reason ?? this.#likelyReason(deliveries),
      description: given?.description ?? "",
      deliveries,
    });
    const request = stream.accountClient.request(
      this.#subject,
      view.body,
      replyTimeoutMillis,
      (reply) => this.#onReply(sequence, reply),
      headers,
    );
    if (this.#inFlight.has(sequence)) {
      this.#inFlight.set(sequence, request);
    }
  }

  /**
   * The dead letter stays in flight while its message is downloaded. Returns false if it is not
   * being downloaded.
   */
  #awaitDownload(sequence: number): boolean {
    const download = this.#core.deps.stream.store.whenReadable(() =>
      this.#atEndOfTurn(() => this.#sendAll([sequence], null)),
    );
    if (download !== null) {
      this.#inFlight.set(sequence, download);
    }
    return download !== null;
  }

  /** Whether the message is in a dead letter loop. It then gets no dead letter and may expire. */
  #isLooping(sequence: number): boolean {
    const result = readMessage(this.#core.deps.stream.store, sequence, this.#passing);
    const isEnded = result === "found" && isLooping(this.#passing.headers);
    if (isEnded) {
      this.#warnLoop(sequence);
    }
    return isEnded;
  }

  /**
   * Abandons the dead letter of a looping message. The message is left as it would be without a
   * dead letter subject.
   */
  #abandon(sequence: number): void {
    this.#warnLoop(sequence);
    this.#forget(sequence);
    this.#core.deps.stream.protectedMessages?.release(sequence);
  }

  #warnLoop(sequence: number): void {
    const { now, where, deps } = this.#core;
    if (now - this.#loopLoggedAt >= logIntervalMillis) {
      this.#loopLoggedAt = now;
      deps.log.warn(
        `JetStream consumer ${where}: dead letter loop detected: message ${sequence} was dead-lettered too many times and is not stored again. ` +
          `Check what routes messages from ${JSON.stringify(this.#subject)} back to this stream: ` +
          "a republish setting, a source, or a consumer of the dead letter stream",
      );
    }
  }

  /**
   * Infers the reason for the message in #view when it was given up before a restart or leader
   * change. The ledger does not record it.
   */
  #likelyReason(deliveries: number): DeadLetterReason {
    const { config, deps, wallMillis } = this.#core;
    const { timeMicros, expiresMicros } = this.#view;
    if (config.maxDeliver > 0 && deliveries >= config.maxDeliver) {
      return "max_deliver";
    }
    const maxAgeMicros = Number(deps.stream.config.maxAgeNanos / bigNanosPerMicro);
    const endsMicros = Math.min(
      maxAgeMicros > 0 ? timeMicros + maxAgeMicros : Number.POSITIVE_INFINITY,
      expiresMicros > 0 ? expiresMicros : Number.POSITIVE_INFINITY,
    );
    return endsMicros <= wallMillis * microsPerMilli ? "expired" : "terminated";
  }

  #onReply(sequence: number, reply: PassingMessage | null): void {
    if (this.#hasEnded || !this.#inFlight.has(sequence)) {
      return;
    }
    const refusal = reply === null ? noReply : refusalIn(reply.body);
    if (refusal === null) {
      this.#settle(sequence);
    } else {
      this.#fail(sequence, refusal);
    }
  }

  /** Acknowledges a message whose dead letter has been stored. */
  #settle(sequence: number): void {
    this.#failuresInRow = 0;
    if (this.#undelivered.has(sequence)) {
      this.#noteReleased(sequence);
    }
    this.#forget(sequence);
    this.#core.acknowledge(sequence);
    this.#core.raiseFloor();
    this.#core.deps.stream.protectedMessages?.release(sequence);
    if (this.#failed.length === 0 && this.#problem !== "") {
      this.#problem = "";
      this.#retry.succeeded();
      this.#loggedAt = Number.NEGATIVE_INFINITY;
      this.#core.deps.log.notice(
        `JetStream consumer ${this.#core.where}: storing of dead letters has resumed`,
      );
    }
  }

  #noteReleased(sequence: number): void {
    this.#released.add(sequence);
    if (this.#released.size > maxRemembered) {
      const { store } = this.#core.deps.stream;
      for (const one of this.#released) {
        if (!store.isPresent(one)) {
          this.#released.delete(one);
        }
      }
    }
  }

  #forget(sequence: number): void {
    this.#inFlight.delete(sequence);
    this.#undelivered.delete(sequence);
    this.#reasons.delete(sequence);
    this.#owed.delete(sequence);
    this.#core.order?.onLeft(sequence);
    this.#schedule();
  }

  /** Leaves the message in the stream and schedules a retry. */
  #fail(sequence: number, problem: string): void {
    this.#inFlight.delete(sequence);
    this.#failed.push(sequence);
    this.#failuresInRow++;
    this.#warn(problem);
    this.#schedule();
  }

  #warn(problem: string): void {
    const { now, where, deps } = this.#core;
    this.#problem = problem;
    if (now - this.#loggedAt >= logIntervalMillis) {
      this.#loggedAt = now;
      const subject = JSON.stringify(this.#subject);
      deps.log.warn(
        `JetStream consumer ${where}: dead letters cannot be stored on ${subject}: ${problem}. ` +
          "The messages are kept and will be retried",
      );
    }
    this.#retry.retry(this.#core.deps.timers, () => this.#tryAgain());
  }

  /** Requeues the failed dead letters after those that have not been tried yet. */
  #tryAgain(): void {
    this.#due = this.#due.concat(this.#failed);
    this.#failed = [];
    this.#failuresInRow = 0;
    this.#schedule();
  }
}

/**
 * Finds out which of a consumer's dead letters are already stored, by reading the newest messages
 * of the dead letter stream. Without this check, a server that was down for longer than that
 * stream's duplicate window would store the dead letters that were in flight again.
 */
class StoredLetters implements Disposable {
  readonly #search: LetterSearch;
  readonly #stored: Set<number> = new Set();
  #request: Disposable | null = null;
  #isOver = false;
  #scanned = 0;

  constructor(search: LetterSearch) {
    this.#search = search;
  }

  start(): void {
    const { subject } = this.#search;
    this.#call("STREAM.NAMES", { subject }, (response) => {
      const name: unknown = response.array("streams")[0];
      if (typeof name === "string") {
        this.#scan(name, { last_by_subj: subject });
      } else {
        this.#end(null);
      }
    });
  }

  [Symbol.dispose](): void {
    this.#isOver = true;
    this.#request?.[Symbol.dispose]();
  }

  /**
   * Reads backwards from the last dead letter and stops at one that the consumer already knows is
   * stored.
   */
  #scan(stream: string, wanted: { readonly seq?: number; readonly last_by_subj?: string }): void {
    this.#call(`STREAM.MSG.GET.${stream}`, wanted, (response) => {
      const error = response.object("error");
      const message = response.object("message");
      if (error !== null && new Fields(error).integer("code", 0) !== noMessage) {
        this.#end(null);
        return;
      }
      const fields = message === null ? null : new Fields(message);
      const sequence = fields?.integer("seq", 0) ?? wanted.seq ?? 0;
      const letter = this.#letterOf(fields?.string("hdrs", "") ?? "");
      if (letter > 0 && this.#search.isWaiting(letter)) {
        this.#stored.add(letter);
      }
      const isKnown = letter > 0 && !this.#stored.has(letter);
      this.#scanned += 1;
      if (isKnown || sequence <= 1 || this.#scanned >= maxScanned) {
        this.#end(this.#stored);
      } else {
        this.#scan(stream, { seq: sequence - 1 });
      }
    });
  }

  /**
   * Returns the sequence of the original message, or 0 if the headers are not those of one of this
   * consumer's dead letters.
   */
  #letterOf(headers: string): number {
    const id = headerValue(Uint8Array.fromBase64(headers), "Nats-Msg-Id") ?? "";
    const { idPrefix } = this.#search;
    return id.startsWith(idPrefix) ? Number(id.slice(idPrefix.length)) : 0;
  }

  #call(request: string, body: object, onResponse: (response: Fields) => void): void {
    this.#request = this.#search.accountClient.request(
      `$JS.API.${request}`,
      JSON.stringify(body),
      replyTimeoutMillis,
      (reply) => {
        const parsed = reply === null ? null : parseJsonObject(utf8Text(reply.body));
        if (parsed?.ok) {
          onResponse(new Fields(parsed.value));
        } else {
          this.#end(null);
        }
      },
    );
  }

  #end(stored: Set<number> | null): void {
    if (!this.#isOver) {
      this.#isOver = true;
      this.#search.onDone(stored);
    }
  }
}
