// Handles the messages that one client publishes. Each becomes an HPUB on the connection's slot, so
// permissions, mappings, limits and counters are those of a NATS client. Acknowledgements are sent
// in order, each when every stream and session that takes its message has stored it.

import { assert } from "../../base/assert.ts";
import { utf8Length } from "../../base/text.ts";
import { goQuote } from "../../formats/go-quote.ts";
import {
  header,
  headerBlockOf,
  keptMessage,
  type Message,
  messageBytes,
} from "../message/message.ts";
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
import type { OnStored } from "../store/log-writer.ts";
import { type Operation, receipt } from "../store/operations.ts";
import type { Device } from "./device.ts";
import type { PendingAck } from "./stream-acks.ts";

/**
 * The most QoS 2 messages of one client that may await PUBREL. Version 5 clients receive it as the
 * Receive Maximum.
 */
export const maxUnreleasedMessages = 8192;
/** The most topic aliases that a client may define. */
export const maxIncomingAliases = 64;
/**
 * A client is not read while this many of its packets, or this many bytes of them, wait for
 * storage.
 */
export const maxWaitingPackets = 1024;
export const maxWaitingBytes: number = 4 * 1024 * 1024;
/**
 * A subject and reply subject may together be this long. It replaces max_control_line, because
 * topics may have 65,535 bytes.
 */
export const maxPublishLineBytes: number = 192 * 1024;

/** PINGRESP follows the acknowledgements of earlier packets, unless they take longer than this. */
const pingDelayMillis = 1000;
const loadingPollMillis = 20;

/** The packet that acknowledges a publish, by QoS. */
const responseTypes: readonly number[] = [0, packetType.puback, packetType.pubrec];

/** The response to one packet. */
interface Response {
  /** The packet type; 0 if nothing is sent. */
  type: number;
  readonly packetId: number;
  readonly bytes: number;
  code: ReasonCode;
  /** The number of writes that have not completed. */
  writes: number;
  /** No packet is read until the response has been sent. */
  isBlocking: boolean;
  /**
   * The session log has, or is getting, the message or its receipt under this packet identifier.
   */
  isLogged: boolean;
  /**
   * The subject under which the unreleased message is queued when the other writes have completed,
   * or null.
   */
  releaseSubject: string | null;
}

/** A message on its way through the fabric. */
export interface Outgoing {
  readonly message: Message;
  readonly block: string;
  readonly frame: Uint8Array;
  /** Null if there is nothing to wait for or to acknowledge. */
  readonly response: Response | null;
  /** Null if no stream captures the message. */
  readonly pending: PendingAck | null;
}

export class Publisher {
  readonly #device: Device;
  /** Oldest first. */
  readonly #responses: Response[] = [];
  #waitingBytes = 0;
  #blockingResponses = 0;
  #isPaused = false;
  /** The response to the message that is in the fabric. */
  #current: Response | null = null;
  #deferred: (() => Outgoing | null) | null = null;
  /**
   * By packet identifier: the receipts of QoS 2 messages, and unreleased messages that may not have
   * reached their receivers.
   */
  #unreleased: Map<number, Message> | null;
  #aliases: string[] | null = null;

  constructor(device: Device) {
    this.#device = device;
    this.#unreleased = device.stored?.unreleased ? new Map(device.stored.unreleased) : null;
  }

  /**
   * Returns the message to pass to the fabric, after which the caller calls `onPublished`. Throws
   * PacketError.
   */
  onPublish(packet: Publish): Outgoing | null {
    const { mqttAccount } = this.#device;
    const { deps } = this.#device.session;
    const now = deps.clock.wallMillis();
    const sent = withDeathTime(messageOf(packet, this.#topicOf(packet), now), now);
    const lines = deps.sessions.messageIds.apply(this.#device.session, sent.lines);
    const message = lines === sent.lines ? sent : { ...sent, lines };
    if (message.qos === 2 && deps.options().rejectsQos2Publish) {
      throw new PacketError(reasonCode.qosNotSupported, "QoS=2 is disabled for PUBLISH messages");
    }
    if (message.retain && mqttAccount.store === null) {
      throw new PacketError(
        reasonCode.retainNotSupported,
        "retained messages require JetStream in the account",
      );
    }
    if (message.qos === 2) {
      return this.#onExactlyOnce(message, packet.packetId);
    }
    const hasResponse = message.qos > 0 || message.retain;
    const type = responseTypes[message.qos] ?? 0;
    return this.#publish(
      message,
      hasResponse ? this.#respond(type, packet.packetId, messageBytes(message)) : null,
    );
  }

  /**
   * A QoS 1 or 2 message waits until this server has loaded the sessions of the accounts that
   * import it.
   */
  #publish(message: Message, response: Response | null): Outgoing | null {
    const { mqttAccount, session } = this.#device;
    if (message.qos === 0 || !mqttAccount.reachesLoadingAccount(message.subject)) {
      return this.#outgoing(message, response);
    }
    session.wait();
    this.#resumeWith(keptMessage(message), response);
    return null;
  }

  /**
   * Ends a wait of the session, which then publishes the message before it reads another packet.
   */
  #resumeWith(message: Message, response: Response | null): void {
    const { mqttAccount, session } = this.#device;
    if (!session.connection.isClosed && mqttAccount.reachesLoadingAccount(message.subject)) {
      session.deps.timers.after(loadingPollMillis, () => this.#resumeWith(message, response));
    } else {
      this.#deferred = () => this.#outgoing(message, response);
      session.resume();
    }
  }

  /** Takes the topic alias of a packet that is not published. Throws PacketError. */
  skip(packet: Publish): void {
    this.#topicOf(packet);
  }

  takeDeferred(): Outgoing | null {
    const deferred = this.#deferred;
    this.#deferred = null;
    return deferred?.() ?? null;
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

  #outgoing(original: Message, response: Response | null): Outgoing | null {
    const { mqttAccount } = this.#device;
    const { deps, account, connection } = this.#device.session;
    const { subject, payload, qos } = original;
    if (subject.startsWith(internalPrefix) || original.reply.startsWith(internalPrefix)) {
      deps.log.error(`${connection.label} - Publish Violation - Subject ${goQuote(subject)}`);
      this.onPublished({ message: original, block: "", response, pending: null }, null);
      return null;
    }
    const mark =
      qos > 0 && deps.isLinked
        ? mqttAccount.store?.markOf(account.mappings.maps(subject) ? null : subject)
        : "";
    let message = original;
    let pending: PendingAck | null = null;
    if (
      response !== null &&
      qos > 0 &&
      mqttAccount.streamAcks.capturing.mayCapture(account, subject)
    ) {
      pending = this.#expectStreams(original, response);
      message = mqttAccount.streamAcks.identified(original);
      if (message.reply !== "") {
        message = { ...message, lines: `${message.lines}${header.reply}: ${message.reply}\r\n` };
      }
    }
    const reply = pending?.reply ?? message.reply;
    const block = headerBlockOf(message, deps.clock.wallMillis(), mark);
    const blockBytes = utf8Length(block);
    const line = `HPUB ${subject} ${reply === "" ? "" : `${reply} `}${blockBytes} ${blockBytes + payload.length}\r\n`;
    const frame = deps.frames.natsFrame(line + block, payload);
    this.#current = response;
    return { message: original, block, frame, response, pending };
  }

  #expectStreams(message: Message, response: Response): PendingAck {
    const { mqttAccount, session } = this.#device;
    response.writes += 1;
    const pending = mqttAccount.streamAcks.begin(session.account, message, {
      isClosed: () => session.connection.isClosed,
      onStalled: () => this.#block(response),
      onDone: (code, text) => {
        if (text !== undefined) {
          mqttAccount.warn(text);
          this.#fail(response, code);
        } else if (session.deps.isAudited) {
          assert(
            pending.sent !== null && pending.streams.length === 0,
            "a publish would be acknowledged before every stream has stored it",
          );
        }
        this.#complete(response);
      },
    });
    return pending;
  }

  /**
   * `subject` is the one after mappings: "" if a mapping dropped the message, and null if it was
   * denied.
   */
  onPublished(outgoing: Omit<Outgoing, "frame">, subject: string | null): void {
    const { message, block, response, pending } = outgoing;
    const { mqttAccount, session } = this.#device;
    const mapped = !subject || subject === message.subject ? message : { ...message, subject };
    const certificate = subject ? certificateOf(mapped) : null;
    if (certificate !== null) {
      mqttAccount.publish(certificate);
    }
    if (response === null) {
      return;
    }
    if (subject === null) {
      // As in nats-server, a 3.1.1 client is not told.
      this.#report(response, reasonCode.notAuthorized);
    }
    if (subject && message.qos > 0) {
      mqttAccount.natsServers?.forward(mapped);
    }
    if (subject && message.retain) {
      mqttAccount.store?.retained.store(mapped, this.#write(response));
    }
    this.#queue(mapped, subject ?? "", response);
    if (pending !== null) {
      mqttAccount.streamAcks.await(pending, subject ?? "", block, new Uint8Array(message.payload));
    }
    if (mqttAccount.streamAcks.capturing.isExporting(session.account)) {
      // The session logs of other accounts take the message from its rows, and call `awaitWrite`.
      session.deps.broker.router.route();
    }
    this.#current = null;
    this.#complete(response);
  }

  /** Makes the response to the message in the fabric wait for one more write. */
  awaitWrite(): OnStored | undefined {
    return this.#current === null ? undefined : this.#write(this.#current);
  }

  /**
   * Queues a message for the account's persistent sessions. An empty subject means that it was not
   * published.
   */
  #queue(message: Message, subject: string, response: Response): void {
    const { mqttAccount, stored, clientId } = this.#device;
    const { store } = mqttAccount;
    const { packetId } = response;
    if (store === null || message.qos === 0) {
      return;
    }
    if (stored === null || message.qos === 1) {
      if (subject !== "") {
        store.publish(keptMessage(message), clientId, this.#write(response));
      }
    } else if (response.isLogged) {
      response.releaseSubject = subject;
      this.#block(response);
    } else if (subject !== "") {
      // Unlike "publish", these operations are ignored if the client has moved to another server
      // and repeats the message there.
      response.isLogged = true;
      store.writer.submit({
        operation: {
          kind: "hold",
          session: stored.number,
          packetId,
          message: keptMessage(message),
        },
        following: this.#release(packetId, subject, true),
        onDone: this.#write(response),
      });
    }
  }

  // --- QoS 2

  /**
   * The message is published before PUBREC. Its receipt keeps a retransmission from being published
   * again.
   */
  #onExactlyOnce(message: Message, packetId: number): Outgoing | null {
    const { mqttAccount, stored, session } = this.#device;
    this.#unreleased ??= new Map();
    const known = this.#unreleased.get(packetId);
    if (
      known === undefined &&
      session.version === 5 &&
      this.#unreleased.size >= maxUnreleasedMessages
    ) {
      throw new PacketError(
        reasonCode.receiveMaximumExceeded,
        "too many QoS 2 messages await PUBREL",
      );
    }
    this.#unreleased.set(packetId, receipt);
    const response = this.#respond(packetType.pubrec, packetId, messageBytes(message));
    if (known !== undefined) {
      return this.#publishUnreleased(known, response);
    }
    if (
      stored === null ||
      !mqttAccount.streamAcks.capturing.mayCapture(session.account, message.subject)
    ) {
      return this.#publish(message, response);
    }
    // The message id is stored first, so that the stream recognizes the message if any server has
    // to publish it again.
    const unreleased = keptMessage(mqttAccount.streamAcks.identified(message));
    session.wait();
    mqttAccount.store?.writer.submit({
      operation: { kind: "hold", session: stored.number, packetId, message: unreleased },
      onDone: (isStored) => {
        if (isStored) {
          response.isLogged = true;
          response.releaseSubject = "";
          this.#resumeWith(unreleased, response);
        } else {
          this.#write(response)(false);
          this.#complete(response);
          session.resume();
        }
      },
    });
    return null;
  }

  /**
   * Publishes a message that the session stores, unless it is a receipt. It is released when all
   * other writes have completed.
   */
  #publishUnreleased(message: Message, response: Response): Outgoing | null {
    if (message.subject === receipt.subject) {
      this.#complete(response);
      return null;
    }
    response.isLogged = true;
    response.releaseSubject = "";
    return this.#publish(message, response);
  }

  /**
   * Takes PUBREL. Returns the same as `onPublish`, because earlier releases stored a message
   * unpublished until then.
   */
  onRelease(packetId: number): Outgoing | null {
    const message = this.#unreleased?.get(packetId);
    const response = this.#respond(packetType.pubcomp, packetId, 0);
    this.#unreleased?.delete(packetId);
    if (message === undefined) {
      response.code = reasonCode.packetIdNotFound;
    } else if (message.subject === receipt.subject) {
      this.#submit(this.#release(packetId, "", false), response);
    }
    return this.#publishUnreleased(message ?? receipt, response);
  }

  /**
   * Returns the operations that end what the session stores, and queue it under the subject unless
   * that is empty.
   */
  #release(packetId: number, subject: string, keepsReceipt: boolean): readonly Operation[] {
    const { stored, mqttAccount } = this.#device;
    const session = stored?.number ?? 0;
    const turns = subject === "" ? undefined : mqttAccount.store?.takeTurns(subject);
    const release: Operation = {
      kind: "release",
      session,
      packetId,
      subject,
      served: [],
      ...turns,
    };
    return keepsReceipt
      ? [release, { kind: "hold", session, packetId, message: receipt }]
      : [release];
  }

  #submit([operation, ...following]: readonly Operation[], response: Response): void {
    const { stored, mqttAccount } = this.#device;
    if (stored !== null && operation !== undefined) {
      mqttAccount.store?.writer.submit({ operation, following, onDone: this.#write(response) });
    }
  }

  /** Takes the next step for a QoS 2 message whose writes have completed. */
  #conclude(response: Response): void {
    const { packetId, releaseSubject, type } = response;
    const isReceived = type === packetType.pubrec && response.code === reasonCode.success;
    if (releaseSubject !== null) {
      response.releaseSubject = null;
      this.#submit(this.#release(packetId, releaseSubject, isReceived), response);
    } else if (type === packetType.pubrec && !isReceived) {
      // After a PUBREC that reports a failure, the client uses the identifier again without a
      // PUBREL.
      this.#unreleased?.delete(packetId);
      if (response.isLogged) {
        response.isLogged = false;
        this.#submit(this.#release(packetId, "", false), response);
      }
    }
  }

  // --- responses

  onPing(): void {
    const { deps, connection } = this.#device.session;
    const response = this.#respond(packetType.pingresp, 0, 0);
    this.#complete(response);
    if (this.#responses.length > 0) {
      deps.timers.after(pingDelayMillis, () => {
        if (!connection.isClosed && this.#responses.includes(response)) {
          response.type = 0;
          connection.write(pingResponse);
        }
      });
    }
  }

  /** Appends a response that is delayed until `#complete` has been called for it. */
  #respond(type: number, packetId: number, bytes: number): Response {
    const response: Response = {
      type,
      packetId,
      bytes,
      code: reasonCode.success,
      writes: 1,
      isBlocking: false,
      isLogged: false,
      releaseSubject: null,
    };
    this.#responses.push(response);
    this.#waitingBytes += bytes;
    return response;
  }

  #block(response: Response): void {
    this.#blockingResponses += response.isBlocking ? 0 : 1;
    response.isBlocking = true;
    this.#reviewPause();
  }

  /** Makes a response wait for one more write, and returns the callback for that write. */
  #write(response: Response): OnStored {
    response.writes += 1;
    return (isStored, isDropped) => {
      if (!isStored || (isDropped && this.#device.session.deps.options().disconnectsOnFullQueue)) {
        this.#fail(response, reasonCode.quotaExceeded);
      } else if (isDropped) {
        // Closing the connection instead would let one abandoned session lock out all 3.1.1
        // publishers.
        this.#report(response, reasonCode.quotaExceeded);
      }
      this.#complete(response);
    };
  }

  /** Sets the reason code of a failure. Returns false if the response cannot carry one. */
  #report(response: Response, code: ReasonCode): boolean {
    const hasCode = this.#device.session.version === 5 && response.type !== packetType.pubcomp;
    response.code = hasCode ? code : response.code;
    return hasCode;
  }

  /**
   * A client that cannot be told of a failure is disconnected, and sends the message again when it
   * resumes its session.
   */
  #fail(response: Response, code: ReasonCode): void {
    if (response.type !== 0 && !this.#report(response, code)) {
      this.#device.session.end(reasonCode.quotaExceeded);
    }
  }

  #complete(response: Response): void {
    const { connection, version, deps } = this.#device.session;
    if (connection.isClosed) {
      return;
    }
    if (deps.isAudited) {
      this.#audit(response);
    }
    if (response.writes === 1) {
      this.#conclude(response);
    }
    response.writes -= 1;
    for (let first = this.#responses[0]; first?.writes === 0; first = this.#responses[0]) {
      const { type, packetId, code, bytes, isBlocking } = first;
      this.#responses.shift();
      this.#waitingBytes -= bytes;
      this.#blockingResponses -= isBlocking ? 1 : 0;
      if (type !== 0) {
        connection.write(
          type === packetType.pingresp
            ? pingResponse
            : acknowledgement(version, type, packetId, code),
        );
      }
    }
    this.#reviewPause();
  }

  /** Checks a response one of whose writes has just completed. */
  #audit(response: Response): void {
    assert(
      this.#responses.includes(response) && response.writes > 0,
      "a publish was acknowledged before one of its writes completed",
    );
    assert(
      response.writes > 1 || response !== this.#current,
      "a publish would be acknowledged before all of its writes have begun",
    );
  }

  #reviewPause(): void {
    const { mqttAccount, session } = this.#device;
    const count = this.#responses.length;
    const isStoreBusy =
      mqttAccount.store !== null &&
      (mqttAccount.store.writer.isFull || mqttAccount.store.retained.isBusy);
    const mustPause =
      count >= maxWaitingPackets ||
      this.#waitingBytes >= maxWaitingBytes ||
      this.#blockingResponses > 0 ||
      (count > 0 && isStoreBusy);
    if (mustPause !== this.#isPaused) {
      this.#isPaused = mustPause;
      if (mustPause) {
        session.wait();
      } else {
        session.resume();
      }
    }
  }
}
