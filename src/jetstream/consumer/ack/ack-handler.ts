// Receives a consumer's acknowledgements, parses them in place and applies them. An acknowledgement
// with a reply subject is confirmed once its effect is durable. It gets no reply if it cannot take
// effect, as when a restart or a leader change has lost the record of its delivery.

import { utf8Text } from "../../../base/bytes.ts";
import { containedError } from "../../../base/input-guard.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import { type PassingMessage, replyOf } from "../../../broker/message.ts";
import { parseGoDuration } from "../../../formats/go-time.ts";
import { parseJsonObject } from "../../../formats/json-fields.ts";
import { delaysPlainNak } from "../config/retry-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { AckConfirmer, AckFailover } from "../failover-hooks.ts";
import { formerFiltersOf } from "../work-queue/former-filters.ts";
import { AckNumbers } from "./ack-subject.ts";

const noBytes: Uint8Array = new Uint8Array(0);
const allPercent = 100;
/** The range of a Go duration. The consumer's journal cannot encode delays far beyond it. */
const maxDelayNanos = 2 ** 63;
/**
 * The messages that one acknowledgement removes from the stream at once. Further ones are removed
 * in steps.
 */
const maxRemovedAtOnce = 2048;
/**
 * All consumers in the process share one parser, because its result is only used while one message
 * is handled.
 */
const numbers: AckNumbers = new AckNumbers();

type AckVerb = "ack" | "nak" | "progress" | "next" | "term" | "unknown";

const otherVerbs = [
  { word: "-NAK", verb: "nak", takesArgument: true },
  { word: "+WPI", verb: "progress", takesArgument: false },
  { word: "+NXT", verb: "next", takesArgument: true },
  { word: "+TERM", verb: "term", takesArgument: true },
  { word: "+OK", verb: "ack", takesArgument: false },
] as const;

/** Takes the pull request that follows "+NXT", as a byte range of the acknowledgement. */
interface NextRequests {
  take(message: PassingMessage, start: number, length: number): void;
}

export class AckHandler implements AckConfirmer {
  readonly #core: ConsumerCore;
  readonly #failover: AckFailover;
  readonly #requests: NextRequests;
  #onAcknowledged: ((sequence: number) => boolean) | undefined;
  #removalsLeft = 0;
  #samplePercent = 0;
  /** The text after -NAK or +TERM in the current acknowledgement, and the delay that it names. */
  #argument = "";
  #delayMillis: number | null = null;
  /** The reply subjects that are waiting for this turn's changes to become durable. */
  #replies: Uint8Array[] = [];

  constructor(core: ConsumerCore, requests: NextRequests, failover: AckFailover) {
    this.#core = core;
    this.#requests = requests;
    this.#failover = failover;
  }

  /** `frequency` is a percentage such as "30%" or "30". */
  setSampling(frequency: string): void {
    const percent = Number.parseInt(frequency, 10);
    this.#samplePercent = Number.isNaN(percent) ? 0 : percent;
  }

  /** Handles an acknowledgement whose subject has its numeric tokens after `prefixLength` bytes. */
  deliver(message: PassingMessage, prefixLength: number): void {
    if (!this.#acknowledgeRanges(message, prefixLength)) {
      this.#onAck(message, prefixLength);
    }
  }

  /**
   * Applies the plain acknowledgements in this row and the following ones as ranges. Returns false
   * if this row is not one.
   */
  #acknowledgeRanges(message: PassingMessage, prefixLength: number): boolean {
    const core = this.#core;
    if (core.config.ackPolicy !== "explicit" || this.#samplePercent > 0) {
      return false;
    }
    const { rows } = message;
    const count = rows.readAcks(message.row, prefixLength, core.cursor.next);
    if (count === 0) {
      return false;
    }
    this.#failover.onRanges(message);
    message.take(count - 1);
    const ranges = rows.acknowledged;
    for (let range = 0; range < ranges.count; range++) {
      core.acknowledgeRange(ranges.first(range), ranges.length(range));
    }
    return true;
  }

  /** Follows the `+ACK` or `+TERM` in `numbers` once it is applied. */
  #finish(message: PassingMessage, isTerm: boolean): void {
    const reply = this.#replyLater(message);
    this.#failover.onApplied(message, numbers, isTerm, reply);
  }

  /**
   * Decodes the whole acknowledgement into `numbers`, `#argument` and `#delayMillis`. Null means
   * that it is ignored.
   */
  #decode(message: PassingMessage, prefixLength: number): AckVerb | null {
    const { bytes, subjectStart, subjectLength, bodyStart, bodyLength } = message;
    try {
      if (
        !numbers.read(bytes, subjectStart + prefixLength, subjectStart + subjectLength) ||
        this.#failover.isOutdated(message)
      ) {
        return null;
      }
      const verb = ackVerbOf(bytes, bodyStart, bodyLength);
      if (verb === "nak" || verb === "term") {
        this.#argument = bodyLength > "-NAK".length ? ackArgument(message.body, verb) : "";
        this.#delayMillis =
          verb === "nak" && this.#argument !== "" ? delayOf(this.#argument) : null;
      }
      return verb;
    } catch (error) {
      const { deps, where } = this.#core;
      deps.log.error(`JetStream consumer ${where} acknowledgement: ${containedError(error)}`);
      return null;
    }
  }

  #onAck(message: PassingMessage, prefixLength: number): void {
    const { bodyStart, bodyLength } = message;
    switch (this.#decode(message, prefixLength)) {
      case null:
        break;
      case "ack":
        if (this.#failover.keepIfEarly(message, numbers, this)) {
          break;
        }
        if (this.acknowledge(numbers.streamSequence, numbers.consumerSequence)) {
          this.#finish(message, false);
        }
        break;
      case "next":
        this.acknowledge(numbers.streamSequence, numbers.consumerSequence);
        this.#requests.take(message, bodyStart + "+NXT".length, bodyLength - "+NXT".length);
        break;
      case "nak":
        if (this.#nak()) {
          this.#replyLater(message);
        }
        break;
      case "progress":
        if (this.#progress()) {
          this.#replyLater(message);
        }
        break;
      case "term":
        this.#terminate(message);
        break;
      default:
        this.#replyNow(message);
    }
  }

  /** Returns whether the acknowledgement may be confirmed. */
  acknowledge(sequence: number, consumerSequence: number, isSampled = true): boolean {
    const core = this.#core;
    const { config } = core;
    const isDelivered = !core.isUndelivered(sequence);
    if (!(isDelivered || (config.flowControl && config.ackPolicy !== "explicit"))) {
      return this.#isUnknown(sequence);
    }
    if (config.ackPolicy !== "explicit") {
      this.#acknowledgeSent(sequence, this.#floorConsumerAfter(sequence, consumerSequence));
      return isDelivered;
    }
    if (isSampled && this.#samplePercent > 0) {
      this.#sample(sequence, consumerSequence);
    }
    core.acknowledge(sequence);
    return true;
  }

  /**
   * Returns the ack floor's consumer sequence once all messages up to this one are acknowledged.
   * The consumer sequence of a redelivery could be above those of messages that stay pending.
   */
  #floorConsumerAfter(sequence: number, consumerSequence: number): number {
    const { config, ledger } = this.#core;
    const { pending } = ledger;
    if (config.ackPolicy !== "all") {
      return consumerSequence;
    }
    if (sequence === ledger.deliveredStream) {
      return ledger.deliveredConsumer;
    }
    const index = pending.firstFrom(sequence);
    if (index === -1) {
      return consumerSequence;
    }
    const first = pending.consumerSequence(index);
    return pending.sequence(index) === sequence ? first : Math.min(consumerSequence, first - 1);
  }

  /**
   * Acknowledges the messages up to this one. It leaves out the earlier ones that no client has got
   * yet, or whose dead letters are still to be stored.
   */
  #acknowledgeSent(sequence: number, consumerSequence: number): void {
    const core = this.#core;
    const { pending, redelivery, exceeded, deliveredStream } = core.ledger;
    if (redelivery.queued > 0 && this.#hasUnsentBefore(sequence)) {
      this.#acknowledgeEach(sequence);
      return;
    }
    if (exceeded.size > 0 && core.owner.deadLetters?.isAnyOwed === true) {
      const { floorStream, floorConsumer } = core.ledger;
      this.#acknowledgeEach(sequence);
      if (
        sequence > floorStream &&
        sequence <= deliveredStream &&
        consumerSequence > floorConsumer
      ) {
        core.ledger.setFloor(sequence, consumerSequence);
      }
      return;
    }
    // The ack floor also passes the later messages that were acknowledged in that way.
    const isLast = pending.size === 1 && pending.find(sequence) !== -1 && exceeded.size === 0;
    if (isLast && sequence < deliveredStream) {
      core.acknowledge(sequence);
    } else {
      this.#acknowledgeAll(sequence, consumerSequence);
    }
  }

  /** Acknowledges this message, and the earlier pending ones that have been sent. */
  #acknowledgeEach(sequence: number): void {
    const core = this.#core;
    const { ledger } = core;
    const { pending, floorStream } = ledger;
    const { stream } = core.deps;
    const isInterest = stream.config.retention === "interest";
    let count = 0;
    for (let at = pending.first(); at !== -1 && pending.sequence(at) <= sequence;) {
      const one = pending.sequence(at);
      if (one === sequence || !pending.isUnsent(at)) {
        if (isInterest && ++count > maxRemovedAtOnce) {
          ledger.acknowledge(one);
        } else {
          core.acknowledge(one);
        }
      }
      at = pending.firstFrom(one + 1);
    }
    if (ledger.exceeded.has(sequence)) {
      core.acknowledge(sequence);
    }
    if (count > maxRemovedAtOnce) {
      stream.reconcile(floorStream + 1, sequence);
    }
  }

  #hasUnsentBefore(sequence: number): boolean {
    const { pending } = this.#core.ledger;
    let at = pending.first();
    while (at !== -1 && pending.sequence(at) < sequence && !pending.isUnsent(at)) {
      at = pending.after(at);
    }
    return at !== -1 && pending.sequence(at) < sequence;
  }

  #acknowledgeAll(sequence: number, consumerSequence: number): void {
    const core = this.#core;
    const { ledger } = core;
    core.noteAcknowledged();
    const wasFull = core.isFull;
    const { stream } = core.deps;
    const { floorStream } = ledger;
    // The removal in steps would take the jobs that a reset has delivered for skipped ones.
    const mayBeKept =
      ledger.pending.size > maxRemovedAtOnce &&
      formerFiltersOf(core.config).some(({ upTo }) => upTo > floorStream);
    this.#removalsLeft = mayBeKept ? ledger.pending.size + 1 : maxRemovedAtOnce;
    if (core.keepsUntilAcknowledged) {
      this.#onAcknowledged ??= (other): boolean => {
        if (--this.#removalsLeft >= 0) {
          stream.acknowledged(core.owner, other);
        }
        return this.#removalsLeft >= 0;
      };
    }
    const onAcknowledged = this.#onAcknowledged;
    if (ledger.acknowledgeAll(sequence, consumerSequence, onAcknowledged)) {
      onAcknowledged?.(sequence);
      if (this.#removalsLeft < 0) {
        stream.reconcile(floorStream + 1, sequence);
      }
      core.owner.touch();
      if (wasFull) {
        core.owner.wantPump();
      }
      return;
    }
    // In a stored or imported state, the floor's consumer sequence can be past that of messages
    // which are still pending.
    const { pending } = ledger;
    for (let at = pending.first(); at !== -1 && pending.sequence(at) <= sequence;) {
      core.acknowledge(pending.sequence(at));
      at = pending.first();
    }
  }

  /**
   * Called at the end of a turn, after the state store has settled. Sends the waiting replies once
   * the state is durable.
   */
  settle(): void {
    if (this.#replies.length > 0) {
      this.#confirmWhenDurable();
    }
  }

  #confirmWhenDurable(): void {
    const replies = this.#replies;
    this.#replies = [];
    const { sender, deps } = this.#core;
    const confirm = (): void => {
      for (const reply of replies) {
        this.#failover.onConfirmed(reply);
        sender.sendStatus(reply, noBytes);
      }
    };
    this.#core.whenDurable(
      () => (deps.stream.whenRemoved ? deps.stream.whenRemoved(confirm) : confirm()),
      confirm,
    );
  }

  #isUnknown(sequence: number): false {
    const { lastSequence } = this.#core.deps.stream.store.state;
    if (sequence > lastSequence) {
      this.#core.warn(`ACK sequence ${sequence} past last stream sequence of ${lastSequence}`);
    }
    return false;
  }

  #sample(sequence: number, consumerSequence: number): void {
    const { ledger, deps, advisories, now } = this.#core;
    const index = ledger.pending.find(sequence);
    const isChosen =
      this.#samplePercent >= allPercent || deps.random.below(allPercent) < this.#samplePercent;
    if (index !== -1 && isChosen) {
      const delayNanos = Math.round((now - ledger.pending.time(index)) * nanosPerMilli);
      advisories.acknowledged(consumerSequence, sequence, numbers.deliveries, delayNanos);
    }
  }

  /**
   * Handles -NAK: redelivers the message immediately, after the requested delay or, with
   * `midge.retry.nak`, after its backoff. After the last delivery, it gives up on the message at
   * once. Returns whether it may be confirmed.
   */
  #nak(): boolean {
    const core = this.#core;
    const { ledger, advisories } = core;
    const { streamSequence, consumerSequence, deliveries } = numbers;
    if (core.isUndelivered(streamSequence)) {
      return false;
    }
    if (deliveries === 0) {
      core.order?.retry(streamSequence);
    }
    const index = ledger.pending.find(streamSequence);
    if (index === -1 || !this.#isCurrent(index, consumerSequence)) {
      return index === -1;
    }
    const argument = this.#argument;
    const delay = this.#delayMillis;
    advisories.naked(consumerSequence, streamSequence, deliveries);
    if (argument !== "" && delay === null) {
      core.warn(`bad NAK delay value: ${JSON.stringify(argument)}`);
    }
    const isLast = core.isExhausted(index);
    if (deliveries >= ledger.pending.deliveries(index)) {
      ledger.pending.setNaked(index);
    } else if (isLast) {
      // The retry that this late -NAK asks for is in progress, and may still succeed.
      return true;
    }
    if (isLast || (delay === null && !delaysPlainNak(core.config))) {
      core.redeliver(index);
    } else if (delay === null) {
      ledger.waitFrom(index, core.now);
    } else {
      const wait = ledger.redelivery.waitAfter(ledger.pending.deliveries(index));
      ledger.waitFrom(index, core.now + delay - wait);
    }
    core.owner.wantPump();
    return true;
  }

  /** Whether a delivery of this pending message can have had this consumer sequence. */
  #isCurrent(index: number, consumerSequence: number): boolean {
    const { pending, floorConsumer, deliveredConsumer } = this.#core.ledger;
    const lowest = Math.min(floorConsumer + 1, pending.consumerSequence(index));
    return consumerSequence >= lowest && consumerSequence <= deliveredConsumer + 1;
  }

  /**
   * Handles +WPI (work in progress): restarts the ack wait. Returns whether it may be confirmed.
   */
  #progress(): boolean {
    const core = this.#core;
    const index = core.ledger.pending.find(numbers.streamSequence);
    if (index !== -1) {
      core.ledger.waitFrom(index, core.now);
      core.owner.touch();
    }
    return !core.isUndelivered(numbers.streamSequence);
  }

  /** Handles +TERM: the message is never redelivered. */
  #terminate(message: PassingMessage): void {
    const { streamSequence, consumerSequence, deliveries } = numbers;
    const reason = this.#argument;
    const isAnnounced =
      this.#failover.isRepeated(message) && this.#core.ledger.pending.find(streamSequence) === -1;
    const shouldReply =
      this.#core.owner.deadLetters === null
        ? this.acknowledge(streamSequence, consumerSequence, false)
        : this.#giveUp(streamSequence, consumerSequence, reason);
    if (!isAnnounced) {
      this.#core.advisories.terminated(consumerSequence, streamSequence, deliveries, reason);
    }
    if (shouldReply) {
      this.#finish(message, true);
    }
  }

  /** Gives up on a terminated message. It is acknowledged once its dead letter is stored. */
  #giveUp(sequence: number, consumerSequence: number, reason: string): boolean {
    const core = this.#core;
    const { ledger, config } = core;
    const { pending, exceeded } = ledger;
    if (exceeded.has(sequence)) {
      // Its dead letter is already queued, unless it was blocking its key.
      core.unblock(sequence, "terminated", reason);
      return true;
    }
    if (config.ackPolicy === "all" && !core.isUndelivered(sequence)) {
      let before = -1;
      let index = pending.first();
      while (index !== -1 && pending.sequence(index) < sequence) {
        before = index;
        index = pending.after(index);
      }
      if (before !== -1) {
        this.acknowledge(pending.sequence(before), pending.consumerSequence(before), false);
      }
    }
    const index = pending.find(sequence);
    if (index === -1) {
      // An acknowledgement would remove a job that a reset has skipped, without a dead letter.
      return sequence < ledger.trackedFrom || this.acknowledge(sequence, consumerSequence, false);
    }
    core.noteAcknowledged();
    if (core.isFull) {
      core.owner.wantPump();
    }
    core.giveUp(index, "terminated", reason);
    return true;
  }

  #replyNow(message: PassingMessage): void {
    if (message.hasReply) {
      this.#core.sender.sendStatus(replyOf(message), noBytes);
    }
  }

  /** Returns the reply subject, if there is one. */
  #replyLater(message: PassingMessage): Uint8Array | null {
    if (!message.hasReply) {
      return null;
    }
    const reply = replyOf(message);
    this.confirmLater(reply);
    return reply;
  }

  confirmLater(reply: Uint8Array): void {
    this.#replies.push(reply);
    this.#core.owner.touch();
  }
}

/**
 * Parses the body of an acknowledgement. The verb is read from bytes; only its argument is
 * converted to a string.
 */
export function ackVerbOf(bytes: Uint8Array, start: number, length: number): AckVerb {
  if (length === 0 || (length === 4 && startsWith(bytes, start, length, "+ACK"))) {
    return "ack";
  }
  for (const { word, verb, takesArgument } of otherVerbs) {
    if ((takesArgument || length === word.length) && startsWith(bytes, start, length, word)) {
      return verb;
    }
  }
  return "unknown";
}

/** Returns the text after the verb. */
export function ackArgument(body: Uint8Array, verb: AckVerb): string {
  const word = verb === "term" ? "+TERM" : "-NAK";
  return utf8Text(body.subarray(word.length)).trim();
}

/**
 * Parses `{"delay": nanoseconds}` or a duration such as "10s" into milliseconds. Returns null if it
 * is neither.
 */
export function delayOf(argument: string): number | null {
  if (!argument.startsWith("{")) {
    const nanos = parseGoDuration(argument);
    return nanos === null ? null : Number(nanos) / nanosPerMilli;
  }
  const parsed = parseJsonObject(argument);
  if (!parsed.ok) {
    return null;
  }
  const key = Object.keys(parsed.value).find((name) => name.toLowerCase() === "delay");
  const delay = key === undefined ? 0 : parsed.value[key];
  return typeof delay === "number" && Number.isInteger(delay)
    ? Math.max(-maxDelayNanos, Math.min(delay, maxDelayNanos)) / nanosPerMilli
    : null;
}

function startsWith(bytes: Uint8Array, start: number, length: number, word: string): boolean {
  if (length < word.length) {
    return false;
  }
  for (let at = 0; at < word.length; at++) {
    if (bytes[start + at] !== word.charCodeAt(at)) {
      return false;
    }
  }
  return true;
}
