// Waits for the streams that capture a QoS 1 or 2 message. The message gets a reply subject and a
// Nats-Msg-Id like any JetStream publish, and is repeated when a stream that has not replied has a
// leader.

import type { Account } from "../../accounts/account.ts";
import { utf8Bytes } from "../../base/text.ts";
import { Timer } from "../../base/timer.ts";
import type { PendingResponse } from "../../broker/imports/service-response.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isJsonObject } from "../../formats/json-fields.ts";
import { ackInboxPrefix, header, type Message, repeatSuffix } from "../message/message.ts";
import { type ReasonCode, reasonCode } from "../packet/codes.ts";
import {
  type CapturingStream,
  CapturingStreams,
  RemoteStreams,
} from "../store/capturing-streams.ts";
import { isPublishableSubject } from "../store/operations.ts";
import { type Reply, replyOf, StreamClient } from "../store/stream-client.ts";
import { apiPrefixOf, apiTimeoutMillis, type MqttServerDeps, uniqueId } from "./mqtt-deps.ts";

const checkMillis = 100;
/**
 * A publisher is paused when a stream has not replied for this long, so that its later messages do
 * not overtake a repeated one.
 */
const stallMillis = 250;
const repeatMillis = 2000;
const leaderTimeoutMillis = 500;
/** Follows a reply subject in the destination of a trace. */
const traceSuffix = ".trace";
/** The most response topics of captured messages to which replies are passed on. */
export const maxForwardedRequests = 4096;
/** The JetStream errors for a full stream, account or server. */
const fullErrors: readonly number[] = [10002, 10023, 10028, 10077];

/** The publisher of a message. */
export interface AckWaiter {
  isClosed(): boolean;
  /** Called at most once, before `onDone`. */
  onStalled(): void;
  /** `text` explains a failure. */
  onDone(code: ReasonCode, text?: string): void;
}

export interface PendingAck {
  readonly reply: string;
  readonly account: Account;
  readonly waiter: AckWaiter;
  readonly sentMillis: number;
  /** The replies so far. They can arrive before the fabric has reported the mapped subject. */
  readonly replies: { readonly stream: CapturingStream; readonly reply: Reply }[];
  /** Null until the message has been published. */
  sent: { readonly subject: string; readonly block: string; readonly payload: Uint8Array } | null;
  /** The streams that have not replied. */
  streams: readonly CapturingStream[];
  repeatAtMillis: number;
  isStalled: boolean;
  /** The hub has been asked where it sends the subject, since the message was last published. */
  isTraced: boolean;
}

/** This server's access to the streams of one account. */
interface AccountAccess {
  readonly client: InternalClient;
  readonly streams: StreamClient;
  readonly remote: RemoteStreams | null;
  readonly owned: DisposableStack;
  /** The streams whose leader is being looked up. */
  readonly probed: Set<string>;
}

function isSame(one: CapturingStream, other: CapturingStream): boolean {
  const isSameDomain = one.domain === null || other.domain === null || one.domain === other.domain;
  return one.account === other.account && one.name === other.name && isSameDomain;
}

/**
 * A reply through a service import arrives in the publisher's account, and a hub may map the
 * subject to another of its streams.
 */
function repliesAs(expected: CapturingStream, replier: CapturingStream): boolean {
  return expected.isImported === true
    ? isSame(expected, { ...replier, account: expected.account })
    : expected.isRemote === true &&
        expected.account === replier.account &&
        replier.domain === (expected.domain ?? "");
}

/**
 * Returns the stream that sent this reply, or null if it is not the acknowledgement or refusal of a
 * stream.
 */
function replierOf(account: Account, reply: Reply): CapturingStream | null {
  if (reply.kind === "none" || (reply.kind === "ok" && !("seq" in reply.body))) {
    return null;
  }
  const { stream, domain } = reply.body;
  return typeof stream === "string"
    ? {
        account,
        name: stream,
        domain: reply.kind === "ok" ? String(domain ?? "") : null,
      }
    : null;
}

/** Returns the subject to which a trace says that its server has mapped the message, or null. */
function mappingIn(trace: Reply): string | null {
  const events = trace.kind === "ok" ? trace.body["events"] : null;
  const to = Array.isArray(events)
    ? events.filter(isJsonObject).find(({ type }) => type === "sm")?.["to"]
    : null;
  return typeof to === "string" ? to : null;
}

function withoutSuffix(subject: string, suffix: string): string {
  return subject.endsWith(suffix) ? subject.slice(0, -suffix.length) : subject;
}

export class StreamAcks implements Disposable {
  readonly capturing: CapturingStreams;
  readonly #deps: MqttServerDeps;
  readonly #inbox: string;
  readonly #accounts: Map<Account, AccountAccess> = new Map();
  /** By reply subject, oldest first. The publishers' limits on waiting packets bound it. */
  readonly #pending: Map<string, PendingAck> = new Map();
  /** The response topics that the reply subjects have replaced, oldest first. */
  readonly #requests: Map<string, { readonly account: Account; readonly to: string }> = new Map();
  readonly #timer = new Timer();
  #count = 0;

  constructor(deps: MqttServerDeps) {
    this.#deps = deps;
    this.#inbox = `${ackInboxPrefix}${uniqueId(deps)}.`;
    this.capturing = new CapturingStreams({
      accountNamed: (name) => deps.broker.accountNamed(name),
      accountsRevision: () => deps.broker.accountsRevision,
      streamOn: (account, subject) =>
        deps.localStreamOn(account, subject) ?? this.#remoteStreamOn(account, subject),
    });
    deps.broker.imports.services.precedesStreamAck = (request, response) =>
      this.#precedesAck(request, response);
  }

  [Symbol.dispose](): void {
    this.#timer.close();
    for (const account of this.#accounts.keys()) {
      this.close(account);
    }
  }

  /**
   * Subscribes to the replies in this account, and begins to follow its streams if they are remote.
   */
  open(account: Account): AccountAccess {
    const known = this.#accounts.get(account);
    if (known !== undefined) {
      return known;
    }
    const deps = this.#deps;
    const owned = new DisposableStack();
    const client = deps.broker.internalClient(account);
    const streams = owned.use(
      new StreamClient({
        client,
        clock: deps.clock,
        timers: deps.timers,
        id: uniqueId(deps),
        apiPrefix: apiPrefixOf(deps, account),
        timeoutMillis: apiTimeoutMillis(deps),
      }),
    );
    owned.use(
      client.subscribe(`${this.#inbox}>`, { deliver: (row) => this.#receive(account, row) }),
    );
    const remote = deps.hasRemoteStreams(account)
      ? owned.use(new RemoteStreams(client, streams))
      : null;
    const access = { client, streams, remote, owned, probed: new Set<string>() };
    this.#accounts.set(account, access);
    return access;
  }

  close(account: Account): void {
    this.#accounts.get(account)?.owned.dispose();
    this.#accounts.delete(account);
  }

  #remoteStreamOn(account: Account, subject: string): CapturingStream | null {
    const deps = this.#deps;
    const name = deps.hasRemoteStreams(account)
      ? this.open(account).remote?.on(subject)
      : undefined;
    return name === undefined || !deps.mayReachHub(account, subject)
      ? null
      : { account, name, domain: deps.domainOf(account.name), isRemote: true };
  }

  /** Returns the message with a Nats-Msg-Id, unless it has one. */
  identified(message: Message): Message {
    const name = `${header.messageId}: `;
    return `\n${message.lines}`.includes(`\n${name}`)
      ? message
      : { ...message, lines: `${message.lines}${name}${this.#nextSubject()}\r\n` };
  }

  #nextSubject(): string {
    this.#count += 1;
    return this.#inbox + this.#count.toString(36);
  }

  /**
   * Call this before the message is published with the result's reply subject, and `await`
   * afterwards.
   */
  begin(account: Account, { subject, reply: to }: Message, waiter: AckWaiter): PendingAck {
    const { clock, timers } = this.#deps;
    const reply = this.#nextSubject();
    const sentMillis = clock.monotonicMillis();
    const pending: PendingAck = {
      reply,
      account,
      waiter,
      sentMillis,
      replies: [],
      sent: null,
      streams: [],
      repeatAtMillis: sentMillis + repeatMillis,
      isStalled: false,
      isTraced: false,
    };
    this.open(account);
    // A stream in an importing account replies in that account.
    const isExporting = this.capturing.isExporting(account);
    for (const mapped of isExporting ? account.mappings.destinationsOf(subject) : []) {
      for (const stream of this.capturing.find(account, mapped)) {
        this.open(stream.account);
      }
    }
    if (
      isPublishableSubject(to) &&
      this.#requests.set(reply, { account, to }).size > maxForwardedRequests
    ) {
      this.#requests.delete(this.#requests.keys().next().value ?? "");
    }
    this.#pending.set(reply, pending);
    this.#timer.ensure(timers, checkMillis, this.#check);
    return pending;
  }

  /**
   * `subject` is the one after mappings, or "" if the message was not published. The payload must
   * not change any more.
   */
  await(pending: PendingAck, subject: string, block: string, payload: Uint8Array): void {
    pending.sent = { subject, block, payload };
    pending.streams = subject === "" ? [] : this.capturing.find(pending.account, subject);
    this.#settle(pending);
  }

  #receive(account: Account, row: PassingMessage): void {
    const { subject } = row;
    if (subject.endsWith(traceSuffix)) {
      this.#onTrace(withoutSuffix(subject, traceSuffix), replyOf(row));
      return;
    }
    const key = withoutSuffix(subject, repeatSuffix);
    const request = this.#requests.get(key);
    const pending = this.#pending.get(key);
    const reply = pending === undefined ? null : replyOf(row);
    const isStatus = row.bodyLength === 0 && row.headers[8] === 0x20;
    if (request?.account === account && !isStatus) {
      const { body, headers } = row.keep();
      this.open(account).client.publish(request.to, body, { headers });
    }
    if (pending === undefined || reply === null) {
      return;
    }
    const stream = replierOf(account, reply);
    if (isStatus || (reply.kind === "error" && reply.isTemporary)) {
      // The leader is stepping down, or has too much buffered.
      pending.repeatAtMillis = this.#deps.clock.monotonicMillis();
      this.#stall(pending);
    } else if (stream !== null) {
      pending.replies.push({ stream, reply });
      this.#settle(pending);
    }
  }

  /**
   * Keeps a service import open for the acknowledgement of its stream, although a subscriber has
   * sent the last response.
   */
  #precedesAck({ reply, host }: PendingResponse, response: PassingMessage): boolean {
    const pending =
      this.#pending.size === 0 ? undefined : this.#pending.get(withoutSuffix(reply, repeatSuffix));
    const awaited = pending?.streams.find((one) => one.isImported && one.account === host);
    return awaited !== undefined && replierOf(host, replyOf(response))?.name !== awaited.name;
  }

  /**
   * A leaf node does not know the mappings of its hub, which may take the subject out of all
   * streams. A trace shows that.
   */
  #trace(pending: PendingAck, subject: string): void {
    if (!pending.isTraced && pending.streams.some(({ isRemote }) => isRemote)) {
      pending.isTraced = true;
      this.#deps.broker.traces.survey(pending.account, subject, pending.reply + traceSuffix);
    }
  }

  #onTrace(key: string, trace: Reply): void {
    const pending = this.#pending.get(key);
    const mapped = mappingIn(trace);
    if (pending?.isTraced && mapped !== null && !this.open(pending.account).remote?.on(mapped)) {
      pending.streams = pending.streams.filter(({ isRemote }) => !isRemote);
      this.#settle(pending);
    }
  }

  #settle(pending: PendingAck): void {
    if (pending.sent === null) {
      return;
    }
    for (const { stream, reply } of pending.replies.splice(0)) {
      const replied =
        pending.streams.find((one) => isSame(one, stream)) ??
        pending.streams.find((one) => stream.account === pending.account && repliesAs(one, stream));
      if (replied !== undefined && reply.kind === "error") {
        const isFull = fullErrors.includes(reply.code);
        this.#fail(pending, replied, isFull, reply.description);
        return;
      }
      pending.streams = pending.streams.filter((one) => one !== replied);
    }
    if (pending.streams.length === 0) {
      this.#pending.delete(pending.reply);
      pending.waiter.onDone(reasonCode.success);
    }
  }

  #fail(pending: PendingAck, { name }: CapturingStream, isFull: boolean, why: string): void {
    this.#pending.delete(pending.reply);
    pending.waiter.onDone(
      isFull ? reasonCode.quotaExceeded : reasonCode.unspecified,
      `stream ${goQuote(name)} did not store a message: ${why}`,
    );
  }

  #stall(pending: PendingAck): void {
    if (!pending.isStalled) {
      pending.isStalled = true;
      pending.waiter.onStalled();
    }
  }

  readonly #check = (): void => {
    const { clock, timers } = this.#deps;
    const now = clock.monotonicMillis();
    for (const pending of this.#pending.values()) {
      if (now - pending.sentMillis < stallMillis) {
        break;
      }
      if (pending.waiter.isClosed()) {
        this.#pending.delete(pending.reply);
      } else if (pending.sent !== null) {
        this.#stall(pending);
        this.#trace(pending, pending.sent.subject);
        for (const stream of pending.repeatAtMillis <= now ? pending.streams : []) {
          this.#probe(pending, pending.sent.subject, stream);
        }
      }
    }
    if (this.#pending.size > 0) {
      this.#timer.start(timers, checkMillis, this.#check);
    }
  };

  /**
   * NATS subscribers receive a repeated message too, so it is sent only when the stream has a
   * leader.
   */
  #probe(pending: PendingAck, subject: string, stream: CapturingStream): void {
    if (!this.capturing.find(pending.account, subject).some((one) => isSame(one, stream))) {
      if (this.#pending.has(pending.reply)) {
        this.#fail(pending, stream, false, "it no longer captures the subject");
      }
      return;
    }
    const { streams, probed } = this.open(stream.account);
    if (probed.has(stream.name)) {
      return;
    }
    probed.add(stream.name);
    const isOwnDomain = stream.domain !== this.#deps.domainOf(stream.account.name);
    const api = isOwnDomain ? "$JS.API" : apiPrefixOf(this.#deps, stream.account);
    const onInfo = (info: Reply): void => {
      probed.delete(stream.name);
      const cluster = info.kind === "ok" ? info.body["cluster"] : null;
      if (info.kind === "ok" && (!isJsonObject(cluster) || cluster["leader"])) {
        streams.soon(() => this.#repeat(stream));
      }
    };
    streams.publish(`${api}.STREAM.INFO.${stream.name}`, "", "", onInfo, leaderTimeoutMillis);
  }

  /** Repeats the stalled messages of one stream in their original order. */
  #repeat(stream: CapturingStream): void {
    const repeatAtMillis = this.#deps.clock.monotonicMillis() + repeatMillis;
    for (const pending of this.#pending.values()) {
      const { sent, account, waiter, streams, isStalled } = pending;
      if (sent && isStalled && !waiter.isClosed() && streams.some((one) => isSame(one, stream))) {
        pending.repeatAtMillis = repeatAtMillis;
        pending.isTraced = false;
        const options = { reply: pending.reply + repeatSuffix, headers: utf8Bytes(sent.block) };
        this.open(account).client.publish(sent.subject, sent.payload, options);
      }
    }
  }
}
