// Holds the publishes, acknowledgements, pull requests and direct gets of one stream while it has no leader, and forwards them in
// order when it has one again. Other subscribers of those subjects are not affected.
//
//   holding <---> forwarding ---> ended
//      ^              ^
//      v              |
//   refusing ---------+      after `maxHoldMillis` without a leader, until another server connects

import { holdRole } from "../../base/holds.ts";
import { plural } from "../../base/plural.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../broker/message.ts";
import type { Backlog } from "../../broker/subscriber.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Timers } from "../../ports/timers.ts";
import { headerValue } from "../../protocol/headers.ts";
import { reservedQueue } from "../../subjects/reserved.ts";
import { repeatedAck } from "../consumer/ack/repeated-ack.ts";
import { ackPatternsOf, getPatternsOf, type HeldStream, pullPatternOf } from "./held-stream.ts";
import { failPublish, sendNoResponders } from "./refusals.ts";

/** How long a server holds messages for a stream without a leader. Most clients time out after five seconds. */
export const maxHoldMillis = 4000;
/** After `maxHoldMillis`, a publish still waits this long for a returning server. The Go client retries "no responders" for as long. */
export const maxLateHoldMillis = 500;
/** The held messages of all streams of a server. Publishers are slowed down from half of it. */
export const maxHeldBytes: number = 64 * 1024 * 1024;
/** The memory that a held message needs apart from its bytes. */
const overheadBytes = 256;
/** The held messages of one stream that are forwarded or refused in one turn. */
const maxSliceBytes = 1024 * 1024;
/** The held pull requests of one stream that are forwarded or refused in one turn. */
const maxSlicePulls = 512;

type HeldKind = "publish" | "ack" | "pull" | "get";

interface HeldMessage extends KeptMessage {
  /** For a repeated acknowledgement, when it was first sent. */
  readonly sentMillis?: number;
}

interface Held {
  readonly kind: HeldKind;
  readonly message: HeldMessage;
  readonly bytes: number;
  /** The message is not refused for lack of a leader before this time. */
  readonly keptUntilMillis: number;
}

export interface StreamHoldDeps {
  readonly client: InternalClient;
  readonly stream: HeldStream;
  readonly key: number;
  /** Pull requests do not reach the stream from here. */
  readonly skipsPulls?: boolean;
  /** Whether a message would not have gone to the stream from here. */
  readonly skips?: (message: PassingMessage) => boolean;
  /** The stream is being reopened on this server, which keeps its subscription interest and takes the messages of all servers. */
  readonly isReopening: boolean;
  /** Shared by all holds of the server. */
  readonly total: { bytes: number };
  readonly budgetBytes: () => number;
  readonly acceptsNoResponders: (request: KeptMessage) => boolean;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Called for a pull request that got "no responders". */
  readonly onPullRefused: (request: KeptMessage) => void;
  /** Called when all messages are forwarded. */
  readonly onEnded: () => void;
}

export class StreamHold implements Backlog {
  readonly isReopening: boolean;
  readonly #deps: StreamHoldDeps;
  readonly #key: number;
  readonly #gates: DisposableStack = new DisposableStack();
  #ackGates: Disposable | null = null;
  #getGates: Disposable | null = null;
  /** The messages before `#first` are done. */
  #queue: Held[] = [];
  #first = 0;
  #bytes = 0;
  #state: "holding" | "refusing" | "forwarding" | "ended" = "holding";
  #sinceMillis: number;
  /** Counted in ticks, so that a stalled server reads the notices that have arrived before it gives up. */
  #waitedMillis = 0;
  #hasLeaderFailed = false;
  #hasNewRepeats = false;
  #nextSlice: Disposable | null = null;

  constructor(deps: StreamHoldDeps) {
    const { stream, clock } = deps;
    this.#deps = deps;
    this.isReopening = deps.isReopening;
    this.#key = deps.key;
    this.#sinceMillis = clock.monotonicMillis();
    this.#gates.use(this.#openGates(stream.subjects, "publish"));
    this.#gates.use(this.#openGates(deps.skipsPulls ? [] : [pullPatternOf(stream)], "pull"));
    this.hold();
  }

  /** Publishers also wait while a long queue is forwarded, or it might never become empty. */
  get isHigh(): boolean {
    const isForwarding = this.#state === "forwarding";
    return (
      this.#bytes > 0 &&
      (isForwarding
        ? this.#bytes > maxSliceBytes
        : this.#deps.total.bytes > this.#maxTotalBytes / 2)
    );
  }

  get #maxTotalBytes(): number {
    return Math.min(maxHeldBytes, this.#deps.budgetBytes());
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  get isForwarding(): boolean {
    return this.#state === "forwarding";
  }

  get ageMillis(): number {
    return this.#deps.clock.monotonicMillis() - this.#sinceMillis;
  }

  /** The stream has no leader, or has lost it again. */
  hold(): void {
    if (this.#state === "forwarding") {
      this.#state = "holding";
      this.#waitedMillis = 0;
      this.#sinceMillis = this.#deps.clock.monotonicMillis();
    }
    if (this.#state === "holding") {
      this.#ackGates ??= this.#openGates(ackPatternsOf(this.#deps.stream), "ack");
      this.#coverGets();
    }
  }

  /** The server may have the stream's only replica, or complete its quorum, so messages are held again. */
  serverJoined(): void {
    if (this.#state === "refusing") {
      this.renew();
    }
  }

  /** Like `hold`, and the time limit starts again, because the change of leader is advancing. */
  renew(): void {
    this.#state = this.#state === "refusing" ? "holding" : this.#state;
    this.#waitedMillis = 0;
    this.hold();
  }

  /** The leader may have lost messages that were sent before the held ones. */
  leaderFailed(): void {
    if (!this.#hasLeaderFailed) {
      this.#hasLeaderFailed = true;
      for (const { kind, message } of this.#takeAll()) {
        this.#add(kind, message);
      }
    }
  }

  /** Any replica or mirror may serve a direct get, so gets are held only if there is none. */
  #coverGets(): void {
    const { client, stream, isReopening } = this.#deps;
    const patterns = getPatternsOf(stream);
    const isServed = (): boolean => client.hasListener(patterns[0] ?? "", reservedQueue);
    if (this.#getGates === null && stream.allowsDirect && (isReopening || !isServed())) {
      const gates = new DisposableStack();
      const deliver = (message: PassingMessage): void => this.#take("get", message);
      for (const pattern of patterns) {
        gates.use(client.subscribeAsGate(pattern, { deliver }, isReopening, reservedQueue));
      }
      this.#getGates = gates;
    }
  }

  #openGates(patterns: readonly string[], kind: HeldKind): Disposable {
    const { client, isReopening } = this.#deps;
    const gates = new DisposableStack();
    const subscriber = {
      deliver: (message: PassingMessage): void => this.#take(kind, message),
      holding: { role: holdRole.gate, key: this.#key },
    };
    for (const pattern of patterns) {
      gates.use(client.subscribeAsGate(pattern, subscriber, isReopening));
    }
    return gates;
  }

  #take(kind: HeldKind, passing: PassingMessage): void {
    if (this.#deps.skips?.(passing)) {
      return;
    }
    // The row has the subject as it was published, which a stream import may have renamed.
    this.#add(kind, { ...passing.keep(), subject: passing.subjectAt(passing.row) });
    if (this.isHigh) {
      this.#deps.client.slowPublisher(this);
    }
  }

  /** Adds an acknowledgement that the former leader may have lost. */
  repeatAck(message: KeptMessage, sentMillis: number): void {
    this.#add("ack", { ...message, sentMillis });
    this.#hasNewRepeats = true;
  }

  /** Repeated acknowledgements are older than the held pull requests, which would otherwise get their messages again. */
  #putRepeatsFirst(): void {
    if (this.#hasNewRepeats) {
      const rankOf = ({ message }: Held): number => (message.sentMillis === undefined ? 1 : 0);
      this.#queue = this.#queue
        .slice(this.#first)
        .sort((one, other) => rankOf(one) - rankOf(other));
      this.#first = 0;
      this.#hasNewRepeats = false;
    }
  }

  #add(kind: HeldKind, message: HeldMessage): void {
    const { subject, reply, headers, body } = message;
    const bytes = overheadBytes + subject.length + reply.length + headers.length + body.length;
    const { total, clock } = this.#deps;
    const isLate = this.#state === "refusing";
    const mayBeLate = kind === "publish" && reply !== "" && this.#bytes < maxSliceBytes;
    // A message of any size is held if it is the only one.
    if (
      (isLate && !mayBeLate) ||
      (this.#hasLeaderFailed && kind === "publish" && isRepeatedInOrder(message)) ||
      (total.bytes > 0 && total.bytes + bytes > this.#maxTotalBytes)
    ) {
      this.#refuse(kind, message);
    } else {
      const keptUntilMillis = isLate ? clock.monotonicMillis() + maxLateHoldMillis : 0;
      this.#queue.push({ kind, message, bytes, keptUntilMillis });
      this.#bytes += bytes;
      total.bytes += bytes;
    }
  }

  /** An acknowledgement gets no reply, because clients take any reply for a confirmation. */
  #refuse(kind: HeldKind, message: KeptMessage, mayBeStored = false): void {
    const { client, stream, onPullRefused, acceptsNoResponders } = this.#deps;
    const needsStatus =
      kind === "publish"
        ? !failPublish(client, stream, message.reply) && stream.acknowledges && !mayBeStored
        : kind !== "ack";
    if (needsStatus && acceptsNoResponders(message)) {
      sendNoResponders(client, message.reply);
    }
    if (kind === "pull") {
      onPullRefused(message);
    }
  }

  /** Call several times a second, unless the stream is being reopened. */
  tick(millis: number): void {
    const { stream, log } = this.#deps;
    this.#waitedMillis += millis;
    if (this.#state === "refusing") {
      this.#work();
    } else if (this.#state === "holding" && this.#waitedMillis < maxHoldMillis) {
      this.#coverGets();
    } else if (this.#state === "holding") {
      const count = this.#queue.length - this.#first;
      if (count > 0) {
        const text = `has had no leader for ${maxHoldMillis / 1000}s; discarding ${plural(count, "held message")}`;
        log.warn(`JetStream stream '${stream.account} > ${stream.name}' ${text}`);
      }
      this.#state = "refusing";
      this.#hasLeaderFailed = true;
      this.#closeAckGates();
      this.#closeGetGates();
      this.#work();
    }
  }

  /** The stream has a leader, whose subscription interest has arrived. */
  forward(): void {
    if (this.#state === "holding" || this.#state === "refusing") {
      this.#state = "forwarding";
      this.#closeGetGates();
      this.#nextSlice ??= this.#deps.timers.after(0, () => this.#work());
    }
  }

  /** Forwards or refuses one slice. The gates close in the same step as the last message leaves, so that none can overtake it. */
  #work(): void {
    const { client, clock, timers, onEnded } = this.#deps;
    this.#nextSlice?.[Symbol.dispose]();
    this.#nextSlice = null;
    this.#putRepeatsFirst();
    const state = this.#state;
    const end = this.#bytes - maxSliceBytes;
    let pulls = 0;
    for (
      let held = this.#next;
      held && this.#bytes > end && pulls < maxSlicePulls;
      held = this.#next
    ) {
      pulls += held.kind === "pull" ? 1 : 0;
      if (this.#state === "refusing" && held.keptUntilMillis <= clock.monotonicMillis()) {
        this.#shift(held);
        this.#refuse(held.kind, held.message);
      } else if (this.#state !== "forwarding" || !this.#send(held)) {
        return;
      }
    }
    const again = (): void => {
      this.#nextSlice ??= timers.after(0, () => this.#work());
    };
    if (this.#next === undefined && state === "forwarding" && this.#state === state) {
      this.#close();
      onEnded();
    } else if (this.#next !== undefined && !client.mustWait(again)) {
      again();
    }
  }

  get #next(): Held | undefined {
    return this.#queue[this.#first];
  }

  #shift({ bytes }: Held): void {
    this.#bytes -= bytes;
    this.#deps.total.bytes -= bytes;
    this.#first++;
    if (this.#first * 2 >= this.#queue.length) {
      this.#queue = this.#queue.slice(this.#first);
      this.#first = 0;
    }
  }

  /** Returns false, and holds on, if a publish finds no way to the leader. */
  #send(held: Held): boolean {
    const { client, isReopening, clock } = this.#deps;
    const { kind } = held;
    const { sentMillis } = held.message;
    const message =
      sentMillis === undefined
        ? held.message
        : repeatedAck(held.message, clock.monotonicMillis() - sentMillis);
    const { subject, reply, headers, body } = message;
    const receivers =
      kind === "get"
        ? client.publish(subject, body, { reply, headers })
        : client.release(message, this.#key, isReopening);
    if (this.#next !== held) {
      // The delivery has ended this hold.
      return false;
    }
    if (receivers === 0 && kind === "publish") {
      this.#state = "holding";
      return false;
    }
    this.#shift(held);
    if (receivers === 0 && kind !== "ack") {
      sendNoResponders(client, reply);
    }
    return true;
  }

  /** Drops the messages that were published in an account which is about to be closed. A stream import brought them here. */
  dropFrom(account: KeptMessage["account"]): void {
    const all = this.#takeAll();
    for (const { kind, message } of all.filter((held) => held.message.account !== account)) {
      this.#add(kind, message);
    }
  }

  /** Ends this hold in favour of another one for the same stream. */
  passTo(next: StreamHold): void {
    this.#close();
    for (const { kind, message } of this.#takeAll()) {
      next.#add(kind, message);
    }
  }

  /** Ends the hold without a leader, and refuses the held messages. With `mayBeStored`, another server had copies of them. */
  abandon(mayBeStored = false): void {
    this.#close();
    for (const { kind, message } of this.#takeAll()) {
      this.#refuse(kind, message, mayBeStored);
    }
  }

  #takeAll(): readonly Held[] {
    const all = this.#queue.slice(this.#first);
    this.#deps.total.bytes -= this.#bytes;
    this.#queue = [];
    this.#first = 0;
    this.#bytes = 0;
    return all;
  }

  #close(): void {
    this.#state = "ended";
    this.#nextSlice?.[Symbol.dispose]();
    this.#gates.dispose();
    this.#closeAckGates();
    this.#closeGetGates();
  }

  #closeAckGates(): void {
    this.#ackGates?.[Symbol.dispose]();
    this.#ackGates = null;
  }

  #closeGetGates(): void {
    this.#getGates?.[Symbol.dispose]();
    this.#getGates = null;
  }
}

/**
 * The server of an MQTT client repeats all its unacknowledged messages in order (mqtt/session/stream-acks.ts). A held one would
 * overtake those that the leader has lost.
 */
function isRepeatedInOrder({ reply, headers }: KeptMessage): boolean {
  return reply !== "" && headers.length > 0 && (headerValue(headers, "Nmqtt-Pub") ?? "0") !== "0";
}
