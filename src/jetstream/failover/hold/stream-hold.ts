// Holds the publishes, acknowledgements, pull requests and direct gets of one stream while it has
// no leader, and forwards them in order when it has one again. Other subscribers of those subjects
// are not affected.
//
//   holding <---> forwarding ---> ended
//      ^              ^
//      v              |
//   refusing ---------+      at the time limit, in the mesh only, until it is renewed

import { assert, required, unreachable } from "../../../base/assert.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { plural } from "../../../base/plural.ts";
import { Ring } from "../../../base/ring.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import type { Backlog } from "../../../broker/subscriber.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { reservedQueue } from "../../../subjects/reserved.ts";
import { noEntry } from "../../stream/receiver-state.ts";
import { type Repetition, repeatedPublish } from "../publishes/repeated-publish.ts";
import { repeatedAck } from "../pulls/repeated-ack.ts";
import { expiryOf, readPull } from "../pulls/resumed-pull.ts";
import {
  holdTickMillis,
  maxHoldMillis,
  maxLateHoldMillis,
  maxPlannedHoldMillis,
} from "../timing.ts";
import { Gates, type HeldKind } from "./gates.ts";
import { ackPatternsOf, getPatternsOf, type HeldStream, pullPatternOf } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import type { Scope } from "./notice.ts";
import { endPull, failPublish, sendNoResponders } from "./refusals.ts";

/** The held messages of all streams of a server. Publishers are slowed down from half of it. */
export const maxHeldBytes: number = 64 * 1024 * 1024;
/** The memory that a held message needs apart from its bytes. */
const overheadBytes = 256;
/** The held messages of one stream that are forwarded or refused in one turn. */
const maxSliceBytes = 1024 * 1024;
/** The held pull requests of one stream that are forwarded or refused in one turn. */
const maxSlicePulls = 512;

export interface HeldMessage extends KeptMessage, Repetition {
  /** For a repeated message, when it was last sent. */
  readonly sentMillis?: number;
}

interface Held {
  readonly kind: HeldKind;
  readonly message: HeldMessage;
  readonly bytes: number;
  readonly sinceMillis: number;
}

type State = "holding" | "refusing" | "forwarding" | "ended";

const nextStates: Readonly<Record<State, readonly State[]>> = {
  holding: ["forwarding", "refusing", "ended"],
  refusing: ["holding", "forwarding", "ended"],
  forwarding: ["holding", "ended"],
  ended: [],
};

/** The gates that stay open when a hold is no longer holding. */
const lastingGates: Readonly<Record<Exclude<State, "holding">, readonly HeldKind[]>> = {
  forwarding: ["publish", "pull", "ack"],
  refusing: ["publish", "pull"],
  ended: [],
};

export interface HoldSpec {
  readonly scope: Scope;
  /** This server's name for the stream's account. */
  readonly account: string;
  readonly stream: HeldStream;
  readonly key: number;
  /** Pull requests do not reach the stream from here. */
  readonly skipsPulls?: boolean;
  /** Whether a message would not have gone to the stream from here. */
  readonly skips?: (message: PassingMessage) => boolean;
  /**
   * The stream is being reopened on this server, which keeps its subscription interest and takes
   * the messages of all servers.
   */
  readonly isReopening?: boolean;
  /** See the notice "leaving". */
  readonly isFar?: boolean;
  /** Called for a pull request that got "no responders". */
  readonly onPullRefused?: (request: KeptMessage) => void;
  /** Called with the time for which the stream has had no leader. */
  readonly onTick?: (millis: number) => void;
}

export class StreamHold implements Backlog {
  readonly spec: HoldSpec;
  readonly isReopening: boolean;
  readonly #deps: HoldingDeps;
  readonly #client: InternalClient;
  /** Shared by all holds of the server. */
  readonly #total: { bytes: number };
  readonly #onEnded: () => void;
  readonly #gates: Gates;
  /**
   * After a failure, acknowledgements go first. Pull requests would otherwise get their messages
   * again.
   */
  readonly #urgentAcks: Ring<Held> = new Ring(maxHeldBytes / overheadBytes);
  readonly #queue: Ring<Held> = new Ring(maxHeldBytes / overheadBytes);
  /**
   * No gate has taken these, so another leader may have copies. They are never refused, and count
   * only towards the total.
   */
  #strays: Held[] = [];
  #bytes = 0;
  #state: State = "holding";
  /**
   * Grows whenever the stream loses its leader, which cancels a forwarding that was prepared
   * before.
   */
  #outages = 0;
  #ticks = 0;
  /**
   * Counted in ticks, so that a stalled server reads the notices that have arrived before it gives
   * up.
   */
  #waitedMillis = 0;
  #limitMillis: number;
  #hasLeaderFailed = false;
  #mayHaveGets = false;
  #hasLackedGetListener = false;

  constructor(
    deps: HoldingDeps,
    spec: HoldSpec,
    client: InternalClient,
    total: { bytes: number },
    onEnded: () => void,
  ) {
    const { stream } = spec;
    this.spec = spec;
    this.isReopening = spec.isReopening === true;
    this.#deps = deps;
    this.#client = client;
    this.#total = total;
    this.#limitMillis = spec.scope === "mesh" ? maxPlannedHoldMillis : maxHoldMillis;
    this.#onEnded = onEnded;
    this.#gates = new Gates({
      client,
      key: spec.key,
      takesAll: this.isReopening,
      onMessage: (kind, message) => this.#take(kind, message),
      onStray: (kind, message) => this.#takeStray(kind, message),
    });
    this.#gates.open("publish", stream.subjects);
    this.#gates.open("pull", spec.skipsPulls ? [] : [pullPatternOf(stream)]);
    this.hold();
  }

  /** Publishers also wait while a long queue is forwarded, or it might never become empty. */
  get isHigh(): boolean {
    if (this.#state === "forwarding") {
      return this.#bytes > maxSliceBytes;
    }
    return this.#bytes > 0 && this.#total.bytes > this.#maxTotalBytes / 2;
  }

  get isHolding(): boolean {
    return this.#state === "holding";
  }

  get #maxTotalBytes(): number {
    return Math.min(maxHeldBytes, this.#deps.budgetBytes());
  }

  #enter(state: State): void {
    assert(nextStates[this.#state].includes(state), `a ${this.#state} hold cannot be ${state}`);
    this.#state = state;
    if (state !== "holding") {
      this.#gates.closeAllExcept(lastingGates[state]);
    }
    if (state === "forwarding" || state === "ended") {
      this.takeStrays();
    }
    if (state === "ended") {
      assert(this.#bytes === 0, "a hold ends without messages");
      this.#onEnded();
    }
  }

  /** The stream has no leader, or has lost it again. */
  hold(): void {
    this.#outages++;
    if (this.#state === "forwarding") {
      this.#enter("holding");
      this.#ticks = 0;
      this.extend();
    }
    if (this.#state === "holding") {
      this.#gates.open("ack", ackPatternsOf(this.spec.stream));
      this.#holdUnservedGets();
    }
  }

  /**
   * The server may have the stream's only replica, or complete its quorum, so messages are held
   * again.
   */
  serverJoined(): void {
    if (this.#state === "refusing") {
      this.renew();
    }
  }

  /** The time limit starts again, because the change of leader is advancing. */
  extend(): void {
    this.#waitedMillis = 0;
  }

  /** Combines `hold` and `extend`, also after the time limit. */
  renew(): void {
    if (this.#state === "refusing") {
      this.#enter("holding");
    }
    this.extend();
    this.hold();
  }

  /** The leader may have lost messages that were sent before the held ones. */
  leaderFailed(): void {
    this.#limitMillis = maxHoldMillis;
    if (!this.#hasLeaderFailed) {
      this.#hasLeaderFailed = true;
      // Adding the messages again moves the acknowledgements to the front, and refuses those of
      // MQTT clients.
      this.addAll(this.#takeAll());
    }
  }

  /**
   * Any replica or mirror may serve a direct get, so gets are held only once there has been none.
   * That lasts, because a mirror unsubscribes before its returning origin subscribes.
   */
  #holdUnservedGets(): void {
    const { stream, scope } = this.spec;
    if (scope === "mesh" && stream.allowsDirect) {
      this.#hasLackedGetListener ||= !this.#hasGetListener;
      if (this.isReopening || this.#hasLackedGetListener) {
        this.#gates.open("get", getPatternsOf(stream));
      }
    }
  }

  /** An open gate counts as a listener. */
  get #hasGetListener(): boolean {
    return this.#client.hasListener(getPatternsOf(this.spec.stream)[0] ?? "", reservedQueue);
  }

  /** A mirror subscribes to its origin's gets only after the origin's server has gone. */
  #releaseServedGets(): void {
    this.#gates.close("get");
    if (this.#hasGetListener) {
      this.#mayHaveGets = false;
      const all = this.#takeAll();
      this.addAll(all.filter(({ kind }) => kind !== "get"));
      for (const held of all) {
        if (held.kind === "get" && this.#release(held) === 0) {
          this.#sendNoResponders(held.message);
        }
      }
    }
  }

  /**
   * Keeps the subscription interest of a leader that has stopped, for the servers that cannot hold
   * or do not know yet.
   */
  keepStrays(): void {
    const { stream, scope } = this.spec;
    if (this.#state !== "holding") {
      return;
    }
    this.#gates.openForStrays("publish", stream.subjects);
    if (scope === "mesh") {
      this.#gates.openForStrays("ack", ackPatternsOf(stream));
      this.#gates.openForStrays("pull", [pullPatternOf(stream)]);
    }
  }

  stopTakingStrayPublishes(): void {
    this.#gates.close("stray publish");
  }

  /** Removes and returns the strays, by default all of them. */
  takeStrays(isTaken: (held: Held) => boolean = () => true): readonly Held[] {
    const taken = this.#strays.filter(isTaken);
    this.#strays = this.#strays.filter((held) => !isTaken(held));
    this.#total.bytes -= taken.reduce((sum, { bytes }) => sum + bytes, 0);
    return taken;
  }

  // --- taking messages

  #take(kind: HeldKind, passing: PassingMessage): void {
    if (!this.spec.skips?.(passing)) {
      this.#add(this.#heldOf(kind, asPublished(passing)));
      if (this.isHigh) {
        this.#client.slowPublisher(this);
      }
    }
  }

  /**
   * The servers of the mesh repeat their acknowledgements and pull requests. The servers of a hub
   * repeat nothing.
   */
  #takeStray(kind: HeldKind, passing: PassingMessage): void {
    const isRepeated = kind !== "publish" && this.#deps.meshPeerOf(passing.origin) !== noEntry;
    if (this.spec.scope === "hub") {
      failPublish(this.#client, this.spec.stream, passing.reply);
    } else if (!isRepeated && this.#total.bytes <= this.#maxTotalBytes / 2) {
      const held = this.#heldOf(kind, asPublished(passing));
      this.#strays.push(held);
      this.#total.bytes += held.bytes;
    }
  }

  /** Adds an acknowledgement that the former leader may have lost. */
  repeatAck(message: KeptMessage, sentMillis: number): void {
    this.#add(this.#heldOf("ack", { ...message, sentMillis }));
  }

  /** Adds publishes that the former leader has not answered. They are older than all held ones. */
  repeatPublishes(publishes: readonly HeldMessage[], leader: string): void {
    const lastReply = publishes.at(-1)?.reply ?? "";
    const repeats = publishes.map((one) => this.#heldOf("publish", { ...one, leader, lastReply }));
    this.addAll([...repeats, ...this.#takeAll()]);
  }

  #heldOf(kind: HeldKind, message: HeldMessage): Held {
    const { subject, reply, headers, body } = message;
    const bytes = overheadBytes + subject.length + reply.length + headers.length + body.length;
    return { kind, message, bytes, sinceMillis: this.#deps.clock.monotonicMillis() };
  }

  #add(held: Held): void {
    const { kind, message, bytes } = held;
    if (!this.#admits(held)) {
      this.#refuse(kind, message);
      return;
    }
    this.#mayHaveGets ||= kind === "get";
    const isRepeated = message.sentMillis !== undefined;
    if (kind === "ack" && (this.#hasLeaderFailed || isRepeated)) {
      this.#urgentAcks.add(held);
    } else {
      this.#queue.add(held);
    }
    this.#bytes += bytes;
    this.#total.bytes += bytes;
  }

  #admits({ kind, message, bytes }: Held): boolean {
    if (this.#state === "ended") {
      return false;
    }
    // After the time limit, a few publishes still wait for `maxLateHoldMillis`.
    const mayBeLate = kind === "publish" && message.reply !== "" && this.#bytes < maxSliceBytes;
    if (this.#state === "refusing" && !mayBeLate) {
      return false;
    }
    if (this.#hasLeaderFailed && kind === "publish" && isRepeatedInOrder(message)) {
      return false;
    }
    // A message of any size is held if it is the only one.
    return this.#total.bytes === 0 || this.#total.bytes + bytes <= this.#maxTotalBytes;
  }

  // --- refusing messages

  /** With `hasCopies`, another server has received the message too. */
  #refuse(kind: HeldKind, message: HeldMessage, hasCopies = false): void {
    const { stream, onPullRefused } = this.spec;
    switch (kind) {
      case "publish": {
        const gotError = failPublish(this.#client, stream, message.reply);
        // Clients retry after "no responders", which would store such a publish twice.
        const mayBeStored = hasCopies || message.sentMillis !== undefined;
        if (stream.acknowledges && !gotError && !mayBeStored) {
          this.#sendNoResponders(message);
        }
        break;
      }
      case "pull":
        this.#sendNoResponders(message);
        onPullRefused?.(message);
        break;
      case "get":
        this.#sendNoResponders(message);
        break;
      case "ack":
        // Clients take any reply for a confirmation.
        break;
      default:
        unreachable(kind);
    }
  }

  #sendNoResponders(request: KeptMessage): void {
    if (this.#deps.acceptsNoResponders(request)) {
      sendNoResponders(this.#client, request.reply);
    }
  }

  /** Call this every `holdTickMillis`. */
  tick(): void {
    if (this.#state === "forwarding" || this.isReopening) {
      return;
    }
    this.#waitedMillis += holdTickMillis;
    if (this.#state === "refusing") {
      if (this.#waitedMillis >= maxPlannedHoldMillis) {
        this.takeStrays();
      }
      this.#drainSlice();
    } else {
      if (this.#mayHaveGets) {
        this.#releaseServedGets();
      }
      if (this.#waitedMillis < this.#limitMillis) {
        this.#holdUnservedGets();
      } else {
        this.#onTimeLimit();
      }
    }
    this.#ticks++;
    this.spec.onTick?.(this.#ticks * holdTickMillis);
  }

  #onTimeLimit(): void {
    if (this.spec.scope === "mesh") {
      this.#startRefusing();
    } else if (this.#waitedMillis < maxHoldMillis + maxLateHoldMillis) {
      // Outside the mesh, the next leader's notice may never arrive, so the messages are forwarded
      // without it.
      this.forward();
    } else {
      this.abandon();
    }
  }

  #startRefusing(): void {
    const { account, name } = this.spec.stream;
    const count = this.#queue.size;
    if (count > 0) {
      const text = `has had no leader for ${this.#limitMillis / 1000}s; discarding ${plural(count, "held message")}`;
      this.#deps.log.warn(`JetStream stream '${account} > ${name}' ${text}`);
    }
    this.#enter("refusing");
    this.#hasLeaderFailed = true;
    this.#drainSlice();
  }

  // --- forwarding messages

  /**
   * Returns a function that calls `forward`, unless the stream has lost its leader again by then.
   */
  prepareToForward(): () => void {
    const outages = this.#outages;
    return () => {
      if (outages === this.#outages) {
        this.forward();
      }
    };
  }

  /** The stream has a leader, whose subscription interest has arrived. */
  forward(): void {
    if (this.#state === "holding" || this.#state === "refusing") {
      this.#enter("forwarding");
      this.#schedule();
    }
  }

  /**
   * Forwards the acknowledgements that go first, for as long as the stream keeps its new leader.
   */
  *forwardAcks(): Gradual<void> {
    const outages = this.#outages;
    for (let count = 1; this.#urgentAcks.size > 0 && outages === this.#outages; count++) {
      this.#release(this.#shift());
      if (count % maxSlicePulls === 0) {
        yield;
      }
    }
  }

  /**
   * Forwards or refuses one slice. The gates close in the same step as the last message leaves, so
   * that none can overtake it.
   */
  readonly #drainSlice = (): void => {
    const end = this.#bytes - maxSliceBytes;
    const now = this.#deps.clock.monotonicMillis();
    let pulls = 0;
    while (this.#next !== undefined && this.#bytes > end && pulls < maxSlicePulls) {
      const held = this.#next;
      if (held.kind === "pull") {
        pulls++;
      }
      if (!this.#forwardOrRefuse(held, now)) {
        return;
      }
    }
    if (this.#bytes === 0) {
      if (this.#state === "forwarding") {
        this.#enter("ended");
      } else {
        this.#queue.clear();
      }
    } else if (!this.#client.mustWait(() => this.#schedule())) {
      this.#schedule();
    }
  };

  /** Returns false if the oldest message has to wait. */
  #forwardOrRefuse(oldest: Held, now: number): boolean {
    if (this.#state === "forwarding") {
      return this.#send(oldest, now);
    }
    if (this.#state === "refusing" && now - oldest.sinceMillis >= maxLateHoldMillis) {
      this.#shift();
      this.#refuse(oldest.kind, oldest.message);
      return true;
    }
    return false;
  }

  #schedule(): void {
    this.#deps.timers.scheduler.recovery.addOnce("held messages", this.#drainSlice);
  }

  get #next(): Held | undefined {
    return this.#urgentAcks.oldest ?? this.#queue.oldest;
  }

  #shift(): Held {
    const held = required(this.#urgentAcks.take() ?? this.#queue.take(), "a message is held");
    this.#bytes -= held.bytes;
    this.#total.bytes -= held.bytes;
    return held;
  }

  /** Returns false, and holds on, if a publish finds no way to the leader. */
  #send(held: Held, now: number): boolean {
    const { kind, message, sinceMillis } = held;
    const pull = kind === "pull" ? readPull(message, sinceMillis) : null;
    let hasNoReceiver = false;
    if (pull?.wanted.expiresMillis === 0 && expiryOf(pull, now) <= now) {
      // The client of this `no_wait` request has stopped reading, so its messages would be lost.
      endPull(this.#client, pull);
    } else {
      hasNoReceiver = this.#release(held) === 0;
    }
    if (this.#next !== held) {
      // The delivery has ended this hold.
      return false;
    }
    if (hasNoReceiver && kind === "publish") {
      this.#limitMillis = maxHoldMillis;
      if (this.#state === "forwarding") {
        this.#enter("holding");
      }
      return false;
    }
    this.#shift();
    if (hasNoReceiver && kind !== "ack") {
      this.#sendNoResponders(message);
    }
    return true;
  }

  /** Sends the message to the stream alone, and returns the number of receivers. */
  #release({ kind, message }: Held): number {
    const { subject, reply, headers, body, sentMillis } = message;
    const repeated = kind === "ack" ? repeatedAck : repeatedPublish;
    const now = this.#deps.clock.monotonicMillis();
    const released = sentMillis === undefined ? message : repeated(message, now - sentMillis);
    return kind === "get"
      ? this.#client.publish(subject, body, { reply, headers })
      : this.#client.release(released, this.spec.key, this.isReopening);
  }

  // --- removing messages

  /**
   * Drops the messages that were published in an account which is about to be closed. A stream
   * import brought them here.
   */
  dropFrom(account: KeptMessage["account"]): void {
    this.takeStrays((held) => held.message.account === account);
    this.addAll(this.#takeAll().filter((held) => held.message.account !== account));
  }

  addAll(all: readonly Held[]): void {
    for (const held of all) {
      this.#add(held);
    }
  }

  /**
   * Ends the hold without a leader, and refuses the held messages. With `mayBeStored`, another
   * server had copies of them.
   */
  abandon({ mayBeStored = false }: { readonly mayBeStored?: boolean } = {}): void {
    for (const { kind, message } of this.close()) {
      this.#refuse(kind, message, mayBeStored);
    }
  }

  #takeAll(): readonly Held[] {
    return Array.from({ length: this.#urgentAcks.size + this.#queue.size }, () => this.#shift());
  }

  /** Returns the messages that were left. */
  close(): readonly Held[] {
    const left = this.#takeAll();
    this.#enter("ended");
    return left;
  }
}

/** The row has the subject as it was published, which a stream import may have renamed. */
function asPublished(passing: PassingMessage): KeptMessage {
  return { ...passing.keep(), subject: passing.subjectAt(passing.row) };
}

/**
 * The server of an MQTT client repeats all its unacknowledged messages in order
 * (mqtt/session/stream-acks.ts). A held one would overtake those that the leader has lost.
 */
function isRepeatedInOrder({ reply, headers }: KeptMessage): boolean {
  return reply !== "" && headers.length > 0 && (headerValue(headers, "Nmqtt-Pub") ?? "0") !== "0";
}
