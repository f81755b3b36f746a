// Sends PUBLISH packets to one client, and takes its acknowledgements. QoS 1 and 2 messages go
// through the session's queue, in order and within the client's window. They are sent again only
// when the session is resumed.

import { utf8Length } from "../../base/text.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Clock } from "../../ports/clock.ts";
import {
  type Delivery,
  DeliveryQueue,
  deliveryOf,
  packetIdCount,
  packetIdOf,
} from "../message/delivery-queue.ts";
import { hasExpired, type Message, messageBytes } from "../message/message.ts";
import { encodedPropertiesOf } from "../message/message-properties.ts";
import { certificatePrefix } from "../message/sparkplug.ts";
import type { Terms } from "../message/subscription.ts";
import { topicOfSubject } from "../message/topics.ts";
import { packetType, protocolError, reasonCode } from "../packet/codes.ts";
import { encodeProperty, property, variableInteger } from "../packet/properties.ts";
import { acknowledgement } from "../packet/server-packets.ts";
import type { Collector } from "../store/session-store.ts";
import type { Device } from "./device.ts";
import { queueLimitsOf } from "./mqtt-deps.ts";

const defaultMaxAckPending = 1024;
/** No further message is sent from the queue while this many bytes are unacknowledged. */
export const maxInFlightBytes: number = 4 * 1024 * 1024;
/**
 * The most topic aliases that the server assigns on one connection, and the longest topic that gets
 * one.
 */
export const maxOutgoingAliases = 256;
const longestAliasedTopic = 512;

/** QoS 0 messages wait for earlier QoS 1 and 2 messages until either of these limits is reached. */
export const maxOrderingMillis = 1000;
export const maxOrderingBytes: number = 4 * 1024 * 1024;
const delayedOverheadBytes = 256;

/** A QoS 0 message that is sent when the deliveries before the number `due` have been. */
interface Delayed {
  readonly message: Message;
  readonly terms: Terms;
  readonly due: number;
}

interface InFlight {
  readonly number: number;
  readonly bytes: number;
  /** The packet that the client must send next, or 0 while its PUBREC is being stored. */
  awaited: number;
}

export class Sender implements Collector {
  readonly queue: DeliveryQueue;
  readonly #device: Device;
  /** By packet identifier. */
  readonly #inFlight: Map<number, InFlight> = new Map();
  readonly #window: number;
  #inFlightBytes = 0;
  /** The number of the next delivery to send. */
  #next: number;
  /** Deliveries of a persistent session that are finished but not yet submitted to the log. */
  #finished: number[] = [];
  /**
   * The end of the queue once the session log has added the messages that were seen on their way.
   */
  #expected = 0;
  readonly #delayed: Delayed[] = [];
  #delayedBytes = 0;
  #delayTimer: Disposable | null = null;
  #aliases: Map<string, number> | null = null;
  #requests: OpenRequests | null = null;

  constructor(device: Device) {
    this.#device = device;
    this.queue = device.stored?.queue ?? new DeliveryQueue(device.mqttAccount.totals);
    this.#next = this.queue.first;
    this.#window = Math.min(
      device.limits.receiveMaximum,
      device.session.deps.options().maxAckPending || defaultMaxAckPending,
    );
  }

  /** The number of the first delivery that this connection has not sent. */
  get unsent(): number {
    return this.#next;
  }

  /** Whether a clean session has no space for another message with QoS 1 or 2. */
  get isFull(): boolean {
    return this.queue.isFull(queueLimitsOf(this.#device.session.deps), true);
  }

  get requests(): OpenRequests {
    this.#requests ??= new OpenRequests(this.#device.session.deps.clock);
    this.#device.setFastPath("never");
    return this.#requests;
  }

  /** Sends a message with QoS 0, or queues it for a clean session. */
  send(message: Message, terms: Terms): void {
    const { deps } = this.#device.session;
    if (terms.qos === 0) {
      this.#sendInOrder(message, terms);
      return;
    }
    const kept = deps.rows.keep(message);
    if (!this.isFull) {
      this.queue.add(deliveryOf(kept, terms));
      this.sendQueued();
      return;
    }
    this.#device.session.end(
      reasonCode.quotaExceeded,
      "Slow Consumer Detected: too many unacknowledged messages",
    );
    if (terms.queue !== "") {
      this.#device.mqttAccount.groups.pass(kept, terms.queue);
    }
  }

  sendQueued(): void {
    const { queue } = this;
    this.#next = Math.max(this.#next, queue.first);
    while (this.#next < queue.end && this.#hasSpace) {
      this.#sendDelayed(this.#next);
      const number = this.#next++;
      const delivery = queue.at(number);
      if (delivery !== null && !this.#begin(delivery, number)) {
        this.#finish(number);
      }
    }
    this.#sendDelayed(this.#next);
    this.#device.setFastPath(this.#next < Math.max(this.#expected, queue.end) ? "paused" : "on");
  }

  /** A message has been published that the session log will queue for this client. */
  expect(): void {
    this.#expected = Math.max(this.#expected, this.queue.end) + 1;
    this.#device.setFastPath("paused");
  }

  #sendInOrder(message: Message, terms: Terms): void {
    const { deps } = this.#device.session;
    const due = Math.max(this.#expected, this.queue.end);
    if (due <= this.#next) {
      this.#write(message, terms, 0, false);
      return;
    }
    this.#delayed.push({ message: deps.rows.keep(message), terms, due });
    this.#delayedBytes += delayedOverheadBytes + messageBytes(message);
    this.#delayTimer ??= deps.timers.after(maxOrderingMillis, () => this.#giveUpOrder());
    if (this.#delayedBytes >= maxOrderingBytes) {
      this.#giveUpOrder();
    }
  }

  /** The log has no quorum or dropped an expected message, or the client does not acknowledge. */
  #giveUpOrder(): void {
    this.#expected = 0;
    this.#sendDelayed(Number.POSITIVE_INFINITY);
    this.sendQueued();
  }

  #sendDelayed(next: number): void {
    // Reading past the end of an array is slow, and this runs for every acknowledgement.
    const first = this.#delayed.length === 0 ? undefined : this.#delayed[0];
    if (first !== undefined && first.due <= next) {
      const end = this.#delayed.findIndex(({ due }) => due > next);
      for (const { message, terms } of this.#delayed.splice(0, end < 0 ? Infinity : end)) {
        this.#delayedBytes -= delayedOverheadBytes + messageBytes(message);
        if (!hasExpired(message, this.#device.session.deps.clock.wallMillis())) {
          this.#write(message, terms, 0, false);
        }
      }
      this.#delayTimer?.[Symbol.dispose]();
      this.#delayTimer =
        end < 0
          ? null
          : this.#device.session.deps.timers.after(maxOrderingMillis, () => this.#giveUpOrder());
    }
  }

  get #hasSpace(): boolean {
    return (
      this.#inFlight.size < this.#window &&
      this.#inFlightBytes < maxInFlightBytes &&
      // An identifier is not used again before the end of its last delivery is stored.
      this.#next - this.queue.first < packetIdCount &&
      !this.#inFlight.has(packetIdOf(this.#next))
    );
  }

  /** Returns false if the message is not for this client after all. */
  #begin(delivery: Delivery, number: number): boolean {
    const { stored } = this.#device;
    const { permissionSet, deps } = this.#device.session;
    const { message } = delivery;
    const packetId = packetIdOf(number);
    if (delivery.isReleased) {
      this.#inFlight.set(packetId, { number, bytes: 0, awaited: packetType.pubcomp });
      this.#reply(packetId);
      return true;
    }
    const isRepeated = number < (stored?.unsent ?? 0);
    const isDenied =
      permissionSet?.permissions.mayReceive(message.subject, delivery.queue) === false;
    // A QoS 2 delivery that may have begun must be completed, or the client would keep its packet
    // identifier.
    const isStale =
      message.expiresAtMillis !== 0 &&
      !(isRepeated && delivery.qos === 2) &&
      hasExpired(message, deps.clock.wallMillis());
    if (isDenied || isStale) {
      return false;
    }
    if (!this.#write(message, delivery, packetId, isRepeated)) {
      const reason =
        topicOfSubject(message.subject) === null
          ? "its subject is not a valid topic"
          : "it exceeds the client's maximum packet size";
      this.#device.mqttAccount.onLost(
        `a queued message for session ${goQuote(this.#device.clientId)} is dropped: ${reason}`,
      );
      return false;
    }
    const bytes = messageBytes(message);
    this.#inFlight.set(packetId, {
      number,
      bytes,
      awaited: delivery.qos === 1 ? packetType.puback : packetType.pubrec,
    });
    this.#inFlightBytes += bytes;
    return true;
  }

  /** Returns false if the message has no valid topic or is too large for the client. */
  #write(
    message: Message,
    { qos, retain, ids }: Terms,
    packetId: number,
    isRepeated: boolean,
  ): boolean {
    const { limits } = this.#device;
    const { version, connection, deps } = this.#device.session;
    const topic = topicOfSubject(message.subject);
    if (topic === null) {
      return false;
    }
    const known = this.#aliases?.get(topic);
    const alias = known ?? this.#nextAlias(topic);
    let properties = "";
    if (version === 5) {
      properties =
        encodedPropertiesOf(
          message,
          deps.clock.wallMillis(),
          this.#requests?.takeCorrelation(message.subject) ?? null,
        ) +
        encodeProperty(property.topicAlias, alias) +
        ids.map((id) => encodeProperty(property.subscriptionId, id)).join("");
      properties = variableInteger(utf8Length(properties)) + properties;
    }
    const isRetained = retain || message.subject.startsWith(certificatePrefix);
    const first =
      (packetType.publish << 4) | (isRepeated ? 8 : 0) | (qos << 1) | (isRetained ? 1 : 0);
    const packet = deps.frames.publishPacket(
      first,
      known === undefined ? topic : "",
      qos === 0 ? 0 : packetId,
      properties,
      message.payload,
    );
    if (packet.length > limits.maxPacketBytes) {
      return false;
    }
    if (alias !== null && known === undefined) {
      this.#aliases ??= new Map();
      this.#aliases.set(topic, alias);
    }
    connection.write(packet);
    return true;
  }

  /** Aliases go to the first topics of a connection and are never reassigned. */
  #nextAlias(topic: string): number | null {
    const used = this.#aliases?.size ?? 0;
    const isFree = used < Math.min(this.#device.limits.topicAliases, maxOutgoingAliases);
    return isFree && topic.length <= longestAliasedTopic ? used + 1 : null;
  }

  // --- acknowledgements

  /** Takes PUBACK, PUBREC or PUBCOMP. Throws PacketError. */
  onAcknowledgement(type: number, packetId: number, code: number): void {
    const sent = this.#inFlight.get(packetId);
    const isReceipt = type === packetType.pubrec && code < reasonCode.unspecified;
    if (sent === undefined) {
      if (isReceipt) {
        this.#reply(packetId, reasonCode.packetIdNotFound);
      }
    } else if (sent.awaited !== type) {
      this.#onUnexpected(sent, isReceipt, packetId);
    } else if (isReceipt) {
      this.#release(sent, packetId);
    } else {
      this.#inFlight.delete(packetId);
      this.#inFlightBytes -= sent.bytes;
      this.#finish(sent.number);
      this.sendQueued();
    }
  }

  #onUnexpected({ awaited }: InFlight, isReceipt: boolean, packetId: number): void {
    if (!isReceipt || awaited === packetType.puback) {
      throw protocolError(`wrong kind of acknowledgement for packet identifier ${packetId}`);
    }
    if (awaited === packetType.pubcomp) {
      this.#reply(packetId);
    }
  }

  /**
   * After PUBREL the client accepts the identifier as a new message, so the server must first be
   * sure never to repeat this one.
   */
  #release(sent: InFlight, packetId: number): void {
    const { stored, mqttAccount } = this.#device;
    const onDone = (isStored: boolean): void => {
      if (isStored) {
        sent.awaited = packetType.pubcomp;
        this.#reply(packetId);
      } else {
        this.#device.session.end(reasonCode.serverUnavailable);
      }
    };
    sent.awaited = 0;
    if (stored === null) {
      onDone(true);
    } else {
      mqttAccount.store?.writer.submit({
        operation: { kind: "received", session: stored.number, number: sent.number },
        onDone,
      });
    }
  }

  #reply(packetId: number, code: number = reasonCode.success): void {
    this.#device.session.connection.write(
      acknowledgement(this.#device.session.version, packetType.pubrel, packetId, code),
    );
  }

  #finish(number: number): void {
    if (this.#device.stored === null) {
      this.queue.finish(number);
    } else if (this.#finished.push(number) === 1) {
      this.#device.mqttAccount.store?.collectFrom(this);
    }
  }

  submitCollected(): void {
    const { stored, mqttAccount } = this.#device;
    if (stored !== null && this.#finished.length > 0) {
      const onDone = (isStored: boolean): void => {
        if (!isStored) {
          this.#device.session.end(reasonCode.serverUnavailable);
        }
      };
      mqttAccount.store?.writer.submit({
        operation: { kind: "finish", session: stored.number, numbers: this.#finished },
        onDone,
      });
      this.#finished = [];
    }
  }

  close(): void {
    this.#delayTimer?.[Symbol.dispose]();
    if (this.#device.stored === null) {
      const left = this.queue.transferable(this.#next);
      this.queue.clear();
      for (const { message, queue } of left) {
        this.#device.mqttAccount.groups.pass(message, queue);
      }
    }
    this.submitCollected();
  }
}

/** The most response topics that are remembered for one connection. */
export const maxOpenRequests = 1024;
const longestRememberedBytes = 1024;
/** A request without a reply is forgotten after this time. */
const requestLifetimeMillis = 30_000;

interface Open {
  /** Null if more than one request was open at once. */
  readonly correlation: string | null;
  readonly atMillis: number;
  count: number;
}

/**
 * Remembers the correlation data of a client's requests, because a NATS service replies without it.
 * The data is restored only while one request with that response topic is open, since replies to
 * several may arrive in any order.
 */
class OpenRequests {
  readonly #clock: Clock;
  /** By reply subject, oldest first. */
  readonly #open: Map<string, Open> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(reply: string, correlation: string): void {
    const former = this.#find(reply);
    const atMillis = former?.atMillis ?? this.#clock.monotonicMillis();
    if (this.#open.size >= maxOpenRequests) {
      this.#open.delete(this.#open.keys().next().value ?? "");
    }
    if (reply.length + correlation.length <= longestRememberedBytes) {
      this.#open.set(reply, {
        correlation: former === null ? correlation : null,
        atMillis,
        count: (former?.count ?? 0) + 1,
      });
    }
  }

  /**
   * Counts a message on this subject as a reply, and returns the correlation data of its request if
   * that is certain.
   */
  takeCorrelation(subject: string): string | null {
    const open = this.#find(subject);
    if (open !== null && --open.count === 0) {
      this.#open.delete(subject);
    }
    return open?.correlation ?? null;
  }

  #find(reply: string): Open | null {
    const open = this.#open.get(reply);
    if (
      open !== undefined &&
      this.#clock.monotonicMillis() - open.atMillis > requestLifetimeMillis
    ) {
      this.#open.delete(reply);
      return null;
    }
    return open ?? null;
  }
}
