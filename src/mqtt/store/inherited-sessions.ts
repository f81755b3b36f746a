// Copies the persistent sessions of an imported nats-server store into the session log, once,
// before the account's first client is accepted. nats-server's streams are only read, apart from
// one message that contains a lease on this work and then its result.

import { utf8Text } from "../../base/bytes.ts";
import { minOf } from "../../base/lists.ts";
import { plural } from "../../base/plural.ts";
import { parseGoTime } from "../../formats/go-time.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { Clock } from "../../ports/clock.ts";
import { arrivedMessage, type Message } from "../message/message.ts";
import { fromBase64 } from "../message/message-properties.ts";
import { noIds } from "../message/subscription.ts";
import { isHiddenFrom, topicOfSubject } from "../message/topics.ts";
import { lowerQos, type Qos, qosIn } from "../packet/codes.ts";
import { type Operation, unsetExpiry } from "./operations.ts";
import type { SessionStore } from "./session-store.ts";
import { type Reply, retryMillis, type StreamClient } from "./stream-client.ts";

const sessionStream = "$MQTT_sess";
const messageStream = "$MQTT_msgs";
const unreleasedStream = "$MQTT_qos2in";
const messagePrefix = "$MQTT.msgs.";
const leaseSubject = "$MQTT.sess.midge-import";
/** nats-server's subscription to the parent level of a filter that ends with # has this suffix. */
const parentSuffix = " fwc";

/** Another server takes over if the lease has not been renewed for this long. */
const leaseMillis = 10_000;
const renewalMillis = 1000;
const sessionBatchSize = 64;
const messageBatchSize = 64;

const wildcards: ReadonlyMap<string, string> = new Map([
  ["*", "+"],
  [">", "#"],
]);

const consumerNotFound = 10014;
const messageNotFound = 10037;
const streamNotFound = 10059;
const wrongLastSequence: readonly number[] = [10071, 10164];

export interface InheritanceDeps {
  readonly streams: StreamClient;
  readonly store: SessionStore;
  readonly clock: Clock;
  notice(text: string): void;
  warn(text: string): void;
}

interface Stored {
  readonly sequence: number;
  readonly subject: string;
  readonly block: string;
  readonly body: Uint8Array;
  readonly atMillis: number;
}

/** The position in the messages that one consumer's client has not acknowledged. */
interface Cursor {
  readonly filter: string;
  readonly qos: Qos;
  readonly createdMillis: number;
  next: Stored | null;
}

function objectIn(value: unknown): JsonObject {
  return isJsonObject(value) ? value : {};
}

function millisOf(time: unknown): number {
  return Number((parseGoTime(String(time)) ?? 0n) / 1000n) / 1000;
}

function filterOf(subject: string): string {
  const levelOf = (token: string): string => wildcards.get(token) ?? topicOfSubject(token) ?? "";
  return subject.split(".").map(levelOf).join("/");
}

function messageIn({ block, body }: Stored, subject: string): Message {
  const qos = qosIn(Number(/\r\nNmqtt-Pub: ?([12])/.exec(block)?.[1] ?? 1));
  return { ...arrivedMessage(subject, "", "", body, 0), qos };
}

export class InheritedSessions {
  readonly #deps: InheritanceDeps;
  #leaseSequence = 0;
  #renewedAtMillis = 0;
  #renewal: Promise<void> = Promise.resolve();
  #sessions = 0;
  #messages = 0;

  constructor(deps: InheritanceDeps) {
    this.#deps = deps;
  }

  /**
   * Resolves when the sessions are in the log, whichever server has copied them. After a failure it
   * starts again.
   */
  async copy(): Promise<void> {
    for (;;) {
      try {
        if (await this.#acquire()) {
          await this.#copyAll();
        }
        return;
      } catch (failure) {
        const reason = failure instanceof Error ? failure.message : String(failure);
        this.#deps.warn(`unable to import the sessions of nats-server: ${reason}`);
        await this.#pause(renewalMillis);
      }
    }
  }

  // --- the lease

  /** Returns false if there is nothing left to copy. */
  async #acquire(): Promise<boolean> {
    const { clock } = this.#deps;
    let seen = { sequence: -1, atMillis: 0 };
    while ((await this.#request(`STREAM.INFO.${sessionStream}`, null)) !== null) {
      const lease = await this.#get(sessionStream, { last_by_subj: leaseSubject });
      if (lease !== null && utf8Text(lease.body) === "done") {
        return false;
      }
      this.#leaseSequence = lease?.sequence ?? 0;
      if (seen.sequence !== this.#leaseSequence) {
        seen = { sequence: this.#leaseSequence, atMillis: clock.monotonicMillis() };
      }
      const isFree = lease === null || clock.monotonicMillis() - seen.atMillis > leaseMillis;
      if (isFree && (await this.#writeLease("copying"))) {
        return true;
      }
      await this.#pause(retryMillis);
    }
    return false;
  }

  /** Returns false if another server has written the lease meanwhile. */
  async #writeLease(state: "copying" | "done"): Promise<boolean> {
    const lines = `Nats-Expected-Last-Subject-Sequence:${this.#leaseSequence}\r\n`;
    this.#renewedAtMillis = this.#deps.clock.monotonicMillis();
    const reply = await new Promise<Reply>((resolve) =>
      this.#deps.streams.publish(leaseSubject, state, lines, resolve),
    );
    if (reply.kind === "ok") {
      this.#leaseSequence = Number(reply.body["seq"]);
    } else if (reply.kind === "none" || !wrongLastSequence.includes(reply.code)) {
      throw new Error(reply.kind === "none" ? "JetStream did not reply" : reply.description);
    }
    return reply.kind === "ok";
  }

  #renew(state: "copying" | "done"): Promise<void> {
    const isDue = this.#deps.clock.monotonicMillis() - this.#renewedAtMillis > renewalMillis;
    if (isDue || state === "done") {
      this.#renewedAtMillis = this.#deps.clock.monotonicMillis();
      this.#renewal = this.#renewal.then(async () => {
        if (!(await this.#writeLease(state))) {
          throw new Error("another server has taken over");
        }
      });
    }
    return this.#renewal;
  }

  // --- copying

  async #copyAll(): Promise<void> {
    this.#renewal = Promise.resolve();
    this.#sessions = 0;
    this.#messages = 0;
    let records: JsonObject[] = [];
    let next = await this.#after(sessionStream, ">", 0);
    while (next !== null) {
      const parsed = parseJsonObject(utf8Text(next.body));
      if (parsed.ok && typeof parsed.value["id"] === "string" && parsed.value["clean"] !== true) {
        records.push(parsed.value);
      } else if (!parsed.ok && next.subject !== leaseSubject) {
        this.#logSkipped(sessionStream, next);
      }
      next = await this.#after(sessionStream, ">", next.sequence);
      await this.#renew("copying");
      if (next === null || records.length === sessionBatchSize) {
        const batch = records.map((record) => this.#copySession(record));
        records = [];
        // No session may still be written when the next attempt begins.
        await Promise.allSettled(batch);
        await Promise.all(batch);
      }
    }
    await this.#renew("done");
    this.#deps.notice(
      `imported ${plural(this.#sessions, "session")} of nats-server with ${plural(this.#messages, "queued message")}; its streams ${sessionStream}, ${messageStream}, ${unreleasedStream} and $MQTT_out are no longer used and may be deleted`,
    );
  }

  async #copySession(record: JsonObject): Promise<void> {
    const { store } = this.#deps;
    const client = String(record["id"]);
    const owner = { client, connection: 0, expirySeconds: unsetExpiry };
    await this.#write([{ kind: "attach", ...owner, cleanStart: true, will: null }]);
    const session = store.state.sessions.get(client)?.number;
    if (session === undefined) {
      this.#deps.warn("the account has too many sessions, and not all of nats-server's fit");
      return;
    }
    const subscriptions = objectIn(record["subs"]);
    let operations: Operation[] = Object.entries(subscriptions).map(([subject, qos]) => ({
      kind: "subscribe",
      session,
      filter: filterOf(subject),
      options: qosIn(Number(qos)),
      id: 0,
    }));
    for (const source of [this.#queued(session, record), this.#unreleased(session, client)]) {
      for await (const operation of source) {
        this.#messages += 1;
        if (operations.push(operation) >= messageBatchSize) {
          await this.#write(operations);
          operations = [];
        }
      }
    }
    await this.#write([...operations, { kind: "detach", ...owner, unsent: 0, keepsWill: false }]);
    this.#sessions += 1;
  }

  /**
   * Merges the session's consumers by stream sequence. A message that several of them contain is
   * queued once.
   */
  async *#queued(session: number, record: JsonObject): AsyncGenerator<Operation> {
    const subscriptions = objectIn(record["subs"]);
    const cursors: Cursor[] = [];
    for (const [sid, config] of Object.entries(objectIn(record["cons"]))) {
      const subject = sid.endsWith(parentSuffix) ? `${sid.slice(0, -parentSuffix.length)}.>` : sid;
      cursors.push(
        await this.#cursorOf(objectIn(config), qosIn(Number(subscriptions[subject] ?? 0))),
      );
    }
    for (;;) {
      const sequence = minOf(cursors.map(({ next }) => next?.sequence ?? Number.POSITIVE_INFINITY));
      const matching = cursors.filter(({ next }) => next?.sequence === sequence);
      const stored = matching[0]?.next ?? null;
      if (stored === null) {
        return;
      }
      const message = messageIn(stored, stored.subject.slice(messagePrefix.length));
      let qos: Qos = 0;
      for (const cursor of matching) {
        const isHidden = isHiddenFrom(cursor.filter.slice(messagePrefix.length), message.subject);
        if (stored.atMillis >= cursor.createdMillis && !isHidden && cursor.qos > qos) {
          qos = cursor.qos;
        }
        cursor.next = await this.#after(messageStream, cursor.filter, sequence);
      }
      const terms = { qos: lowerQos(message.qos, qos), retain: false, ids: noIds, queue: "" };
      if (qos > 0) {
        yield { kind: "enqueue", session, message, terms };
      }
    }
  }

  async #cursorOf(config: JsonObject, qos: Qos): Promise<Cursor> {
    const filter = String(config["filter_subject"]);
    const info = await this.#request(
      `CONSUMER.INFO.${messageStream}.${config["durable_name"]}`,
      null,
    );
    if (info === null) {
      this.#deps.warn(
        "a consumer of nats-server's sessions is missing, for example because it was in memory, so its queued messages are not imported",
      );
      return { filter, qos, createdMillis: 0, next: null };
    }
    const hasPending = info["num_ack_pending"] !== 0;
    const floor = Number(objectIn(info[hasPending ? "ack_floor" : "delivered"])["stream_seq"]);
    // Until the first acknowledgement, the floor is below the messages that were stored before the
    // subscription.
    const createdMillis = hasPending ? millisOf(info["created"]) : 0;
    return { filter, qos, createdMillis, next: await this.#after(messageStream, filter, floor) };
  }

  /** Yields the QoS 2 messages that the client has published but not released. */
  async *#unreleased(session: number, id: string): AsyncGenerator<Operation> {
    // nats-server stores such messages under the client id, which it does not escape.
    const filter = /^[^\s.*>]+$/.test(id) ? `$MQTT.qos2.in.${id}.*` : null;
    let stored = filter === null ? null : await this.#after(unreleasedStream, filter, 0);
    while (filter !== null && stored !== null) {
      const subject = /\r\nNmqtt-Subject: ?([!-~\x80-\uffff]+)\r\n/.exec(stored.block)?.[1];
      const packetId = Number(/\.(\d{1,5})$/.exec(stored.subject)?.[1] ?? 0);
      const retain = /\r\nNmqtt-Pub: ?2[13579bdf]/.test(stored.block);
      if (subject !== undefined && packetId > 0) {
        yield {
          kind: "hold",
          session,
          packetId,
          message: { ...messageIn(stored, subject), retain },
        };
      } else {
        this.#logSkipped(unreleasedStream, stored);
      }
      stored = await this.#after(unreleasedStream, filter, stored.sequence);
    }
  }

  #logSkipped(stream: string, { sequence }: Stored): void {
    this.#deps.warn(`message ${sequence} of stream ${stream} is not valid and was not imported`);
  }

  async #write(operations: readonly Operation[]): Promise<void> {
    const { writer } = this.#deps.store;
    await this.#renew("copying");
    const results = await Promise.all(
      operations.map(
        (operation) => new Promise<boolean>((onDone) => writer.submit({ operation, onDone })),
      ),
    );
    if (results.includes(false)) {
      throw new Error("JetStream rejected a write to the session log");
    }
  }

  // --- reading

  #after(stream: string, filter: string, sequence: number): Promise<Stored | null> {
    return this.#get(stream, { seq: sequence + 1, next_by_subj: filter });
  }

  async #get(stream: string, request: object): Promise<Stored | null> {
    const reply = await this.#request(`STREAM.MSG.GET.${stream}`, request);
    const { seq, subject, hdrs = "", data = "", time } = objectIn(reply?.["message"]);
    return (
      reply && {
        sequence: Number(seq),
        subject: String(subject),
        block: fromBase64(String(hdrs)) ?? "",
        body: Uint8Array.fromBase64(String(data)),
        atMillis: millisOf(time),
      }
    );
  }

  /** Returns null if the stream, consumer or message does not exist. */
  async #request(name: string, request: object | null): Promise<JsonObject | null> {
    const reply = await new Promise<Reply>((resolve) =>
      this.#deps.streams.api(name, request, resolve),
    );
    if (reply.kind === "ok") {
      return reply.body;
    }
    if (
      reply.kind === "error" &&
      [consumerNotFound, messageNotFound, streamNotFound].includes(reply.code)
    ) {
      return null;
    }
    throw new Error(reply.kind === "none" ? "JetStream did not reply" : reply.description);
  }

  #pause(millis: number): Promise<void> {
    return new Promise((resolve) => this.#deps.streams.after(millis, resolve));
  }
}
