// Holds the publishes, acknowledgements, pull requests and direct gets of one stream while it has no leader, and forwards them in
// order when it has one again. Other subscribers of those subjects are not affected.
//
//   holding <---> forwarding ---> ended
//      ^              ^
//      v              |
//   refusing ---------+      at the time limit, in the mesh only, until it is renewed

import { assert, required } from "../../../base/assert.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { holdRole } from "../../../base/holds.ts";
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

type HeldKind = "publish" | "ack" | "pull" | "get";
type GateName = HeldKind | `stray ${HeldKind}`;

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
const lastingGates: Readonly<Partial<Record<State, readonly GateName[]>>> = {
  forwarding: ["publish", "pull", "ack"],
  refusing: ["publish", "pull"],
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
  /** The stream is being reopened on this server, which keeps its subscription interest and takes the messages of all servers. */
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
  readonly #gates: Map<GateName, Disposable> = new Map();
  /** After a failure, acknowledgements go first. Pull requests would otherwise get their messages again. */
  readonly #urgentAcks: Ring<Held> = new Ring(maxHeldBytes / overheadBytes);
  readonly #queue: Ring<Held> = new Ring(maxHeldBytes / overheadBytes);
  /** No gate has taken these, so another leader may have copies. They are never refused, and count only towards the total. */
  #strays: Held[] = [];
  #bytes = 0;
  #state: State = "holding";
  /** Counts the calls of `hold`. */
  #requests = 0;
  #ticks = 0;
  /** Counted in ticks, so that a stalled server reads the notices that have arrived before it gives up. */
  #waitedMillis = 0;
  #limitMillis: number;
  #hasLeaderFailed = false;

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
    this.#openGates("publish", stream.subjects);
    this.#openGates("pull", spec.skipsPulls ? [] : [pullPatternOf(stream)]);
    this.hold();
  }

  /** Publishers also wait while a long queue is forwarded, or it might never become empty. */
  get isHigh(): boolean {
    const isForwarding = this.#state === "forwarding";
    return (
      this.#bytes > 0 &&
      (isForwarding ? this.#bytes > maxSliceBytes : this.#total.bytes > this.#maxTotalBytes / 2)
    );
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
    for (const name of state === "holding" ? [] : this.#gates.keys()) {
      if (!lastingGates[state]?.includes(name)) {
        this.closeGates(name);
      }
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
    this.#requests++;
    if (this.#state === "forwarding") {
      this.#enter("holding");
      this.#ticks = 0;
      this.extend();
    }
    if (this.#state === "holding") {
      this.#openGates("ack", ackPatternsOf(this.spec.stream));
      this.#coverGets();
    }
  }

  /** The server may have the stream's only replica, or complete its quorum, so messages are held again. */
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
      this.addAll(this.#takeAll());
    }
  }

  /** Any replica or mirror may serve a direct get, so gets are held only if there is none. */
  #coverGets(): void {
    const { stream, scope } = this.spec;
    const patterns = getPatternsOf(stream);
    const isServed = (): boolean => this.#client.hasListener(patterns[0] ?? "", reservedQueue);
    if (scope === "mesh" && stream.allowsDirect && (this.isReopening || !isServed())) {
      this.#openGates("get", patterns);
    }
  }

  /** Keeps the subscription interest of a leader that has stopped, for the servers that cannot hold or do not know yet. */
  keepStrays(): void {
    const { stream, scope } = this.spec;
    if (this.#state === "holding") {
      this.#openGates("publish", stream.subjects, true);
      this.#openGates("ack", scope === "mesh" ? ackPatternsOf(stream) : [], true);
      this.#openGates("pull", scope === "mesh" ? [pullPatternOf(stream)] : [], true);
    }
  }

  closeGates(name: GateName): void {
    this.#gates.get(name)?.[Symbol.dispose]();
    this.#gates.delete(name);
  }

  takeStrays(isTaken: (held: Held) => boolean = () => true): readonly Held[] {
    const taken = this.#strays.filter(isTaken);
    this.#strays = this.#strays.filter((held) => !isTaken(held));
    this.#total.bytes -= taken.reduce((sum, { bytes }) => sum + bytes, 0);
    return taken;
  }

  /** Gets go to one member of a queue group, so their gate needs no key. */
  #openGates(kind: HeldKind, patterns: readonly string[], isStray = false): void {
    const name: GateName = isStray ? `stray ${kind}` : kind;
    const deliver = (message: PassingMessage): void =>
      isStray ? this.#takeStray(kind, message) : this.#take(kind, message);
    const holding = { role: isStray ? holdRole.stream : holdRole.gate, key: this.spec.key };
    const [gate, queue] = kind === "get" ? [{ deliver }, reservedQueue] : [{ deliver, holding }];
    if (!this.#gates.has(name)) {
      const gates = new DisposableStack();
      for (const pattern of patterns) {
        gates.use(this.#client.subscribeAsGate(pattern, gate, this.isReopening || isStray, queue));
      }
      this.#gates.set(name, gates);
    }
  }

  #take(kind: HeldKind, passing: PassingMessage): void {
    if (!this.spec.skips?.(passing)) {
      this.#add(this.#heldOf(kind, asPublished(passing)));
      if (this.isHigh) {
        this.#client.slowPublisher(this);
      }
    }
  }

  /** The servers of the mesh repeat their acknowledgements and pull requests. Those of a hub make up for nothing. */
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
    const total = this.#total;
    const mayBeLate = kind === "publish" && message.reply !== "" && this.#bytes < maxSliceBytes;
    // A message of any size is held if it is the only one.
    if (
      this.#state === "ended" ||
      (this.#state === "refusing" && !mayBeLate) ||
      (this.#hasLeaderFailed && kind === "publish" && isRepeatedInOrder(message)) ||
      (total.bytes > 0 && total.bytes + bytes > this.#maxTotalBytes)
    ) {
      this.#refuse(kind, message);
    } else {
      const goesFirst = this.#hasLeaderFailed || message.sentMillis !== undefined;
      (kind === "ack" && goesFirst ? this.#urgentAcks : this.#queue).add(held);
      this.#bytes += bytes;
      total.bytes += bytes;
    }
  }

  /** An acknowledgement gets no reply, because clients take any reply for a confirmation. */
  #refuse(kind: HeldKind, message: HeldMessage, hasCopies = false): void {
    const mayBeStored = hasCopies || message.sentMillis !== undefined;
    const { stream, onPullRefused } = this.spec;
    const needsStatus =
      kind === "publish"
        ? !failPublish(this.#client, stream, message.reply) && stream.acknowledges && !mayBeStored
        : kind !== "ack";
    if (needsStatus && this.#deps.acceptsNoResponders(message)) {
      sendNoResponders(this.#client, message.reply);
    }
    if (kind === "pull") {
      onPullRefused?.(message);
    }
  }

  /** Outside the mesh, the next leader's notice may never arrive, so the messages are forwarded anyway at the time limit. */
  tick(): void {
    const { stream, scope, onTick } = this.spec;
    if (this.#state === "forwarding" || this.isReopening) {
      return;
    }
    this.#waitedMillis += holdTickMillis;
    if (this.#state === "refusing") {
      if (this.#waitedMillis >= maxPlannedHoldMillis) {
        this.takeStrays();
      }
      this.#work();
    } else if (this.#waitedMillis < this.#limitMillis) {
      this.#coverGets();
    } else if (scope !== "mesh") {
      if (this.#waitedMillis < maxHoldMillis + maxLateHoldMillis) {
        this.forward();
      } else {
        this.abandon();
      }
    } else {
      const count = this.#queue.size;
      if (count > 0) {
        const text = `has had no leader for ${this.#limitMillis / 1000}s; discarding ${plural(count, "held message")}`;
        this.#deps.log.warn(`JetStream stream '${stream.account} > ${stream.name}' ${text}`);
      }
      this.#enter("refusing");
      this.#hasLeaderFailed = true;
      this.#work();
    }
    onTick?.(++this.#ticks * holdTickMillis);
  }

  /** Returns a function that calls `forward`, unless the stream has lost its leader again by then. */
  prepareToForward(): () => void {
    const requests = this.#requests;
    return () => requests === this.#requests && this.forward();
  }

  /** The stream has a leader, whose subscription interest has arrived. */
  forward(): void {
    if (this.#state === "holding" || this.#state === "refusing") {
      this.#enter("forwarding");
      this.#schedule();
    }
  }

  /** Forwards the acknowledgements that go first, for as long as the stream keeps its new leader. */
  *forwardAcks(): Gradual<void> {
    const requests = this.#requests;
    for (let count = 1; this.#urgentAcks.size > 0 && requests === this.#requests; count++) {
      this.#release(this.#shift());
      if (count % maxSlicePulls === 0) {
        yield;
      }
    }
  }

  /** Forwards or refuses one slice. The gates close in the same step as the last message leaves, so that none can overtake it. */
  readonly #work = (): void => {
    const end = this.#bytes - maxSliceBytes;
    const now = this.#deps.clock.monotonicMillis();
    for (let pulls = 0; this.#next && this.#bytes > end && pulls < maxSlicePulls; ) {
      const held = this.#next;
      pulls += held.kind === "pull" ? 1 : 0;
      if (this.#state === "refusing" && now - held.sinceMillis >= maxLateHoldMillis) {
        this.#shift();
        this.#refuse(held.kind, held.message);
      } else if (this.#state !== "forwarding" || !this.#send(held, now)) {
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

  #schedule(): void {
    this.#deps.timers.scheduler.recovery.addOnce("held messages", this.#work);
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
    const isExpired = pull?.wanted.expiresMillis === 0 && expiryOf(pull, now) <= now;
    if (isExpired) {
      endPull(this.#client, pull);
    }
    const receivers = isExpired ? 1 : this.#release(held);
    if (this.#next !== held) {
      // The delivery has ended this hold.
      return false;
    }
    if (receivers === 0 && kind === "publish") {
      this.#limitMillis = maxHoldMillis;
      if (this.#state === "forwarding") {
        this.#enter("holding");
      }
      return false;
    }
    this.#shift();
    if (receivers === 0 && kind !== "ack" && this.#deps.acceptsNoResponders(message)) {
      sendNoResponders(this.#client, message.reply);
    }
    return true;
  }

  #release({ kind, message }: Held): number {
    const { subject, reply, headers, body, sentMillis } = message;
    const repeated = kind === "ack" ? repeatedAck : repeatedPublish;
    const now = this.#deps.clock.monotonicMillis();
    const released = sentMillis === undefined ? message : repeated(message, now - sentMillis);
    return kind === "get"
      ? this.#client.publish(subject, body, { reply, headers })
      : this.#client.release(released, this.spec.key, this.isReopening);
  }

  /** Drops the messages that were published in an account which is about to be closed. A stream import brought them here. */
  dropFrom(account: KeptMessage["account"]): void {
    this.takeStrays((held) => held.message.account === account);
    this.addAll(this.#takeAll().filter((held) => held.message.account !== account));
  }

  addAll(all: readonly Held[]): void {
    for (const held of all) {
      this.#add(held);
    }
  }

  /** Ends the hold without a leader, and refuses the held messages. With `mayBeStored`, another server had copies of them. */
  abandon(mayBeStored = false): void {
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
 * The server of an MQTT client repeats all its unacknowledged messages in order (mqtt/session/stream-acks.ts). A held one would
 * overtake those that the leader has lost.
 */
function isRepeatedInOrder({ reply, headers }: KeptMessage): boolean {
  return reply !== "" && headers.length > 0 && (headerValue(headers, "Nmqtt-Pub") ?? "0") !== "0";
}
