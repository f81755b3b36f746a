// Handles the messages that one client publishes. Each becomes an HPUB on the connection's slot, so permissions, mappings, limits
// and counters are those of a NATS client. Acknowledgements are sent in order, each when its message has been stored.

import { readableText } from "../../base/byte-text.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { headerBlockOf, keptMessage, type Message, messageBytes } from "../message/message.ts";
import { messageOf } from "../message/message-properties.ts";
import { certificateOf, withDeathTime } from "../message/sparkplug.ts";
import { internalPrefix } from "../message/topics.ts";
import type { Publish } from "../packet/client-packets.ts";
import {
  PacketError,
  packetType,
  protocolError,
  type ReasonCode,
  reasonCode,
} from "../packet/codes.ts";
import { property } from "../packet/properties.ts";
import { acknowledgement, pingResponse } from "../packet/server-packets.ts";
import type { Device } from "./device.ts";

/**
 * The most QoS 2 messages of one client that may await PUBREL. Version 5 clients receive it as the Receive Maximum. Their total
 * size has the same limit as a queue.
 */
export const maxUnreleasedMessages = 8192;
/** The most topic aliases that a client may define. */
export const maxIncomingAliases = 64;
/** A client is not read while this many of its packets, or this many bytes of them, wait for storage. */
export const maxWaitingPackets = 1024;
export const maxWaitingBytes: number = 4 * 1024 * 1024;
/** A subject and reply subject may together be this long. It replaces max_control_line, because topics may have 65,535 bytes. */
export const maxPublishLineBytes: number = 192 * 1024;

/** The packet that completes a publish, by QoS. */
const responseTypes: readonly number[] = [0, packetType.puback, packetType.pubcomp];

/** The response to one packet. */
interface Response {
  /** The packet type; 0 if nothing is sent. */
  readonly type: number;
  readonly packetId: number;
  readonly bytes: number;
  code: number;
  /** The number of writes that have not completed. */
  writes: number;
}

/** A message on its way through the fabric. */
export interface Outgoing {
  readonly message: Message;
  readonly packetId: number;
  readonly frame: Uint8Array;
}

export class Publisher {
  readonly #device: Device;
  /** Oldest first. */
  readonly #responses: Response[] = [];
  #waitingBytes = 0;
  #isPaused = false;
  /** QoS 2 messages that await PUBREL, by packet identifier. */
  #unreleased: Map<number, Message> | null = null;
  #unreleasedBytes = 0;
  #aliases: string[] | null = null;

  constructor(device: Device) {
    this.#device = device;
    for (const [packetId, message] of device.stored?.held ?? []) {
      this.#keepUnreleased(packetId, message);
    }
  }

  /** Returns the message to pass to the fabric, after which the caller calls `onPublished`. Throws PacketError. */
  onPublish(packet: Publish): Outgoing | null {
    const { home } = this.#device;
    const { deps } = this.#device.session;
    const now = deps.clock.wallMillis();
    const message = withDeathTime(messageOf(packet, this.#topicOf(packet), now), now);
    if (message.qos === 2 && deps.options().rejectsQos2Publish) {
      throw new PacketError(reasonCode.qosNotSupported, "QoS=2 is disabled for PUBLISH messages");
    }
    if (message.retain && home.store === null) {
      throw new PacketError(
        reasonCode.retainNotSupported,
        "retained messages require JetStream in the account",
      );
    }
    if (message.qos === 2) {
      this.#hold(message, packet.packetId);
      return null;
    }
    return this.#outgoing(message, packet.packetId);
  }

  #topicOf({ topic, properties }: Publish): string {
    const alias = properties.number(property.topicAlias);
    if (alias === null) {
      return topic;
    }
    if (alias > maxIncomingAliases) {
      throw new PacketError(
        reasonCode.invalidTopicAlias,
        `topic alias ${alias} is above the maximum`,
      );
    }
    this.#aliases ??= [];
    const known = topic || this.#aliases[alias];
    if (known === undefined) {
      throw protocolError(`topic alias ${alias} is not defined`);
    }
    this.#aliases[alias] = known;
    return known;
  }

  #outgoing(message: Message, packetId: number): Outgoing | null {
    const { home } = this.#device;
    const { deps, account, connection } = this.#device.session;
    const { subject, reply, payload } = message;
    if (subject.startsWith(internalPrefix) || reply.startsWith(internalPrefix)) {
      deps.log.error(
        `${connection.label} - Publish Violation - Subject ${goQuote(readableText(subject))}`,
      );
      this.onPublished({ message, packetId }, null);
      return null;
    }
    const isMarked = message.qos > 0 && deps.isLinked;
    const mark = isMarked
      ? home.store?.markOf(account.mappings.maps(subject) ? null : subject)
      : "";
    const block = headerBlockOf(message, deps.clock.wallMillis(), mark);
    const line = `HPUB ${subject} ${reply === "" ? "" : `${reply} `}${block.length} ${block.length + payload.length}\r\n`;
    return { message, packetId, frame: deps.frames.join(line + block, payload, "\r\n") };
  }

  /** `subject` is the one after mappings: "" if a mapping dropped the message, and null if it was denied. */
  onPublished({ message, packetId }: Omit<Outgoing, "frame">, subject: string | null): void {
    const { home, stored, clientId } = this.#device;
    const { store } = home;
    const { qos, retain } = message;
    const mapped = !subject || subject === message.subject ? message : { ...message, subject };
    const certificate = subject ? certificateOf(mapped) : null;
    if (certificate !== null) {
      home.publish(certificate);
    }
    if (qos === 0 && !retain) {
      return;
    }
    const response = this.#respond(responseTypes[qos] ?? 0, packetId, messageBytes(message));
    // PUBCOMP cannot report a failure. As in nats-server, a 3.1.1 client is not told either.
    response.code = subject === null && qos === 1 ? reasonCode.notAuthorized : reasonCode.success;
    if (subject && qos > 0) {
      home.natsServers?.forward(mapped);
    }
    if (store !== null && subject && retain) {
      store.retained.store(mapped, this.#write(response));
    }
    if (store !== null && stored !== null && qos === 2) {
      const served = subject ? store.servedGroups(subject) : [];
      store.writer.submit({
        operation: {
          kind: "release",
          session: stored.number,
          packetId,
          subject: subject ?? "",
          served,
        },
        onDone: this.#write(response),
      });
    } else if (store !== null && subject && qos > 0) {
      store.publish(keptMessage(mapped), clientId, this.#write(response));
    }
    this.#complete(response);
  }

  // --- QoS 2

  /** As in nats-server, the message is published when PUBREL arrives. */
  #hold(message: Message, packetId: number): void {
    const { home, stored } = this.#device;
    const { admission, account } = this.#device.session;
    const { maxPayload } = admission.slotLimitsIn(account);
    const size = headerBlockOf(message, 0).length + message.payload.length;
    if (size > maxPayload) {
      throw new PacketError(
        reasonCode.packetTooLarge,
        `maximum payload exceeded: ${size} vs ${maxPayload}`,
      );
    }
    const isNew = this.#unreleased?.has(packetId) !== true;
    const limit =
      this.#device.session.version === 5 ? maxUnreleasedMessages : Number.POSITIVE_INFINITY;
    if (
      isNew &&
      ((this.#unreleased?.size ?? 0) >= limit ||
        this.#unreleasedBytes >= home.totals.limitFor(true))
    ) {
      throw new PacketError(
        reasonCode.receiveMaximumExceeded,
        "too many QoS 2 messages await PUBREL",
      );
    }
    const response = this.#respond(packetType.pubrec, packetId, messageBytes(message));
    if (isNew && this.#isSurelyDenied(message.subject)) {
      response.code = reasonCode.notAuthorized;
    } else if (isNew) {
      const kept = keptMessage(message);
      this.#keepUnreleased(packetId, kept);
      if (stored !== null) {
        home.store?.writer.submit({
          operation: { kind: "hold", session: stored.number, packetId, message: kept },
          onDone: this.#write(response),
        });
      }
    }
    this.#complete(response);
  }

  /** PUBREC is the only packet that can report a denial. Mapped subjects and responses are decided later, by the fabric. */
  #isSurelyDenied(subject: string): boolean {
    const { version, permissionSet, account } = this.#device.session;
    const permissions = permissionSet?.permissions;
    const isDecidable = permissions?.options.responses === null && !account.mappings.maps(subject);
    return (
      version === 5 &&
      (subject.startsWith(internalPrefix) ||
        (isDecidable && !permissions.mayPublish(readableText(subject))))
    );
  }

  #keepUnreleased(packetId: number, message: Message): void {
    this.#unreleased ??= new Map();
    this.#unreleased.set(packetId, message);
    this.#countUnreleased(message, 1);
  }

  #countUnreleased(message: Message, change: 1 | -1): void {
    this.#unreleasedBytes += change * messageBytes(message);
    this.#device.home.totals.count(message, change);
  }

  close(): void {
    for (const message of this.#unreleased?.values() ?? []) {
      this.#countUnreleased(message, -1);
    }
    this.#unreleased = null;
  }

  /** Takes PUBREL. Returns the same as `onPublish`. */
  onRelease(packetId: number): Outgoing | null {
    const message = this.#unreleased?.get(packetId);
    if (message === undefined) {
      const response = this.#respond(packetType.pubcomp, packetId, 0);
      response.code = reasonCode.packetIdNotFound;
      this.#complete(response);
      return null;
    }
    this.#unreleased?.delete(packetId);
    this.#countUnreleased(message, -1);
    return this.#outgoing(message, packetId);
  }

  // --- responses

  /** PINGRESP follows the acknowledgements of earlier packets. */
  onPing(): void {
    this.#complete(this.#respond(packetType.pingresp, 0, 0));
  }

  /** Appends a response that is held until `#complete` has been called for it. */
  #respond(type: number, packetId: number, bytes: number): Response {
    const response = { type, packetId, bytes, code: reasonCode.success, writes: 1 };
    this.#responses.push(response);
    this.#waitingBytes += bytes;
    return response;
  }

  /** Makes a response wait for one more write, and returns the callback for that write. */
  #write(response: Response): (isStored: boolean) => void {
    response.writes += 1;
    return (isStored) =>
      isStored ? this.#complete(response) : this.#fail(response, reasonCode.quotaExceeded);
  }

  #fail(response: Response, code: ReasonCode): void {
    if (
      response.type === 0 ||
      (response.type === packetType.puback && this.#device.session.version === 5)
    ) {
      response.code = code;
      this.#complete(response);
    } else {
      this.#device.session.end(code);
    }
  }

  #complete(response: Response): void {
    const { home } = this.#device;
    const { connection, version } = this.#device.session;
    response.writes -= 1;
    for (let first = this.#responses[0]; first?.writes === 0; first = this.#responses[0]) {
      const { type, packetId, code, bytes } = first;
      this.#responses.shift();
      this.#waitingBytes -= bytes;
      if (type !== 0) {
        connection.write(
          type === packetType.pingresp
            ? pingResponse
            : acknowledgement(version, type, packetId, code),
        );
      }
    }
    const count = this.#responses.length;
    const isStoreBusy =
      home.store !== null && (home.store.writer.isFull || home.store.retained.isBusy);
    const mustPause =
      count >= maxWaitingPackets ||
      this.#waitingBytes >= maxWaitingBytes ||
      (count > 0 && isStoreBusy);
    if (mustPause !== this.#isPaused) {
      this.#isPaused = mustPause;
      mustPause ? this.#device.session.wait() : this.#device.session.goOn();
    }
  }
}
