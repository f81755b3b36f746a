// Remembers the pull requests that this server has forwarded to one stream's leader, and resumes
// the open ones at the next leader if that one fails. The fabric counts their deliveries and
// statuses, so a complete request is left alone.

import { required } from "../../../base/assert.ts";
import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { Tally } from "../../../base/holds.ts";
import { returnAddressOf } from "../../../broker/imports/return-address.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import { nextSubject } from "../../consumer/receive/next-handler.ts";
import { endOfImport } from "../../consumer/receive/status-headers.ts";
import { noEntry, type OpenPull, unknownEntry } from "../../stream/receiver-state.ts";
import { type HoldingDeps, isAway } from "../hold/holding-deps.ts";
import { endPull } from "../hold/refusals.ts";
import { pullCopiedMillis, pullMemoryMillis } from "../timing.ts";
import { endedMessage, lastDeliveryMessage } from "./leader-notices.ts";
import {
  expiryOf,
  isOfHub,
  type Owed,
  type ResumedPull,
  type ResumedTally,
  type ResumeMessage,
  readPull,
  resumeMessage,
  type SentPull,
} from "./resumed-pull.ts";

/**
 * The reply subjects per stream whose pull requests an entry server remembers. Beyond that it
 * forgets the oldest.
 */
const maxForwardedInboxes = 65_536;
/**
 * The open pull requests that an entry server remembers for one reply subject. It is the default of
 * `max_waiting`.
 */
const maxPullsPerInbox = 512;
const minSweptInboxes = 64;
/** While a sweep runs, each new request checks this many reply subjects. */
const sweptPerPull = 4;
const stepInboxes = 128;

type Send = (subject: string, message: ResumeMessage) => void;
/** A request, with its batch size and byte limit reduced to what the client still expects. */
type Rest = SentPull & ResumedPull;

interface Inbox {
  readonly tally: Tally;
  /**
   * The requests, oldest first; never empty. The tally's outstanding messages belong to the newest.
   */
  readonly pulls: SentPull[];
  /** The sum of the batch sizes in `pulls`. */
  requested: number;
  /**
   * The ID of the connection that sent the last request, the number of its requests, and the time
   * of the first.
   */
  connection: number;
  count: number;
  sinceMillis: number;
  /** A request went through a gateway, so the leader does not know its entry server. */
  isFar: boolean;
}

/** A leader's failure, which happened up to `delayMillis` before this server noticed it. */
export interface NoticedFailure {
  readonly noticedMillis: number;
  readonly delayMillis: number;
  /** The requests since this time have gone to the present leader. */
  readonly replacedMillis: number;
}

type Deps = Pick<HoldingDeps, "clock" | "meshPeerOf" | "clientOf" | "self">;

export class ForwardedPulls {
  readonly #client: InternalClient;
  readonly #deps: Deps;
  /** By reply subject, least recently used first. */
  readonly #inboxes: Map<string, Inbox> = new Map();
  /** The requests with heartbeats that got "no responders" from this server. */
  readonly #refused: Map<string, SentPull> = new Map();
  #sweepAt = minSweptInboxes;
  #sweeping: Gradual<void> | null = null;

  constructor(client: InternalClient, deps: Deps) {
    this.#client = client;
    this.#deps = deps;
  }

  add(request: PassingMessage, isFar: boolean): void {
    const pull = readPull(request, this.#deps.clock.monotonicMillis());
    if (pull !== null && !isOfHub(request)) {
      this.#remember(pull, isFar, this.#client.connectionIdAt(request.origin));
    }
  }

  /**
   * A former leader remains the entry server of the requests that came through its service imports.
   */
  addHandedOver(stream: string, pulls: readonly OpenPull[]): void {
    const sinceMillis = this.#deps.clock.monotonicMillis();
    for (const pull of pulls.filter(({ reply }) => this.#client.isImportedReply(reply))) {
      const leftMillis = Math.max(1, pull.expiresAt - sinceMillis);
      const wanted = { ...pull, expiresMillis: Number.isFinite(leftMillis) ? leftMillis : 0 };
      const subject = nextSubject(stream, pull.consumer);
      this.#remember({ subject, reply: pull.reply, wanted, sinceMillis });
    }
  }

  /** `connection` is 0 if it is unknown. */
  #remember(pull: SentPull, isFar = false, connection = 0): void {
    const { reply, sinceMillis } = pull;
    const known = this.#inboxes.get(reply);
    const tally = known?.tally ?? this.#client.openTally(reply);
    if (tally === null) {
      return;
    }
    const inbox = known ?? {
      tally,
      pulls: [],
      requested: 0,
      connection,
      count: 0,
      sinceMillis,
      isFar,
    };
    inbox.isFar ||= isFar;
    if (connection !== 0 && inbox.connection !== 0 && connection !== inbox.connection) {
      // The client may have been on another server meanwhile.
      inbox.count = 0;
      inbox.sinceMillis = sinceMillis;
    }
    if (connection !== 0) {
      inbox.connection = connection;
    }
    append(inbox, pull);
    this.#inboxes.delete(reply);
    this.#inboxes.set(reply, inbox);
    if (this.#inboxes.size > maxForwardedInboxes) {
      this.#forget(this.#inboxes.keys().next().value ?? "");
    }
    this.#sweepSome();
  }

  /**
   * A sweep begins when the number of reply subjects has doubled, and each new request advances it.
   */
  #sweepSome(): void {
    if (this.#inboxes.size >= Math.min(this.#sweepAt, maxForwardedInboxes)) {
      this.#sweeping ??= this.#sweep();
    }
    if (this.#sweeping?.next().done === true) {
      this.#sweeping = null;
      this.#sweepAt = Math.max(minSweptInboxes, 2 * this.#inboxes.size);
    }
  }

  /**
   * After "no responders", a client that consumes continuously pulls again only when it misses
   * heartbeats or gets a timeout status.
   */
  addRefused(request: KeptMessage): void {
    const pull = readPull(request, this.#deps.clock.monotonicMillis());
    if (pull !== null && pull.wanted.heartbeatMillis > 0) {
      if (this.#refused.size >= maxForwardedInboxes) {
        const [oldest = ""] = this.#refused.keys();
        this.#refused.delete(oldest);
      }
      this.#refused.set(pull.reply, pull);
    }
  }

  /**
   * Call this when the stream has a leader again, before any newer request is forwarded. `failure`
   * is null if nothing was lost.
   */
  *resume(key: number, failure: NoticedFailure | null, isFar: boolean): Gradual<void> {
    const client = this.#client;
    const send: Send = (subject, message) =>
      client.release(client.messageOf({ subject, ...message }), key, false);
    if (failure !== null) {
      // An ordered consumer must learn its last delivery before it serves the resumed requests.
      yield* this.#each(this.#inboxes, (_, { tally, pulls }, now) => {
        if (tally.lastAck !== "") {
          const subject = pulls.at(-1)?.subject ?? "";
          send(subject, lastDeliveryMessage(tally.lastAck, now - tally.deliveredMillis));
        }
      });
      yield* this.#each(this.#inboxes, (reply, inbox) => {
        inbox.isFar ||= isFar;
        this.#resumeInbox(reply, inbox, failure, send);
      });
    }
    yield* this.#each(this.#refused, (reply, pull, now) => {
      this.#refused.delete(reply);
      if (!isOver(pull, now)) {
        endPull(client, pull);
      }
    });
  }

  #resumeInbox(reply: string, inbox: Inbox, failure: NoticedFailure, send: Send): void {
    const { noticedMillis, delayMillis, replacedMillis } = failure;
    const now = this.#deps.clock.monotonicMillis();
    if (Math.min(inbox.sinceMillis, inbox.pulls[0]?.sinceMillis ?? 0) > replacedMillis) {
      // All of these requests went to the present leader.
      return;
    }
    const { lastAck, deliveredMillis, messages, bytes } = inbox.tally;
    const isRecent = ({ sinceMillis }: SentPull): boolean =>
      sinceMillis >= noticedMillis - delayMillis - pullCopiedMillis;
    const hasMoved = messages > 0 && !this.#seesDeliveriesTo(reply);
    const open = openPullsOf(inbox, now);
    if (hasMoved) {
      this.#forget(reply);
      // The tally is wrong from now on, and the next leader has copies of all but the latest
      // requests.
      if (!open.some((pull) => isRecent(pull) && now < pull.expiresAt)) {
        return;
      }
    }
    const owed = sumOf(open);
    const isIdle = lastAck === "" || deliveredMillis + pullMemoryMillis < noticedMillis;
    // The reply subject of a service import belongs to one request, which this server may have
    // taken over as its former leader.
    const tally: ResumedTally | null = this.#client.isImportedReply(reply)
      ? null
      : {
          entry: inbox.isFar ? unknownEntry : this.#deps.self().id,
          hasMoved,
          owed,
          spare: { messages: messages - owed.messages, bytes: bytes - owed.bytes },
          reported: sumOf(open.filter((pull) => !isRecent(pull))),
          count: inbox.count,
          sinceAt: inbox.sinceMillis,
        };
    for (const [at, rest] of open.entries()) {
      send(rest.subject, resumeMessage(rest, "entry", at === 0, now, { isIdle, tally }));
    }
  }

  /**
   * Ends the requests whose reply subject will disappear with this server. Returns whether there
   * were any.
   */
  endImported(): boolean {
    const now = this.#deps.clock.monotonicMillis();
    const open = [...this.#inboxes].flatMap(([reply, inbox]) =>
      this.#client.isImportedReply(reply) ? openPullsOf(inbox, now) : [],
    );
    for (const pull of open) {
      const address = returnAddressOf(pull.reply);
      // The leader sends the status to a client that is still reconnecting, as after a crash.
      if (address === null || !isAway(this.#deps, address)) {
        this.#client.publish(pull.reply, "", { headers: endOfImport(pull) });
        this.#client.publish(pull.subject, "", endedMessage(pull.reply));
      }
      this.#forget(pull.reply);
    }
    return open.length > 0;
  }

  /** Visits the entries that exist now and are not removed meanwhile. */
  *#each<T>(
    map: Map<string, T>,
    visit: (reply: string, value: T, now: number) => void,
  ): Gradual<void> {
    yield* forEachInBatches([...map.keys()], stepInboxes, (reply) => {
      const value = map.get(reply);
      if (value !== undefined) {
        visit(reply, value, this.#deps.clock.monotonicMillis());
      }
    });
  }

  #seesDeliveriesTo(reply: string): boolean {
    const { fabric, account } = this.#client;
    return fabric.match(account, reply).some(({ slot }) => this.#deps.meshPeerOf(slot) === noEntry);
  }

  /**
   * Forgets the reply subjects that no longer wait, except for the one with each consumer's last
   * delivery.
   */
  *#sweep(): Gradual<void> {
    const lastOf: Map<string, SentPull> = new Map();
    let checked = 0;
    for (const [reply, { tally, pulls }] of this.#inboxes) {
      const now = this.#deps.clock.monotonicMillis();
      const last = required(pulls.at(-1), "a remembered reply subject has a request");
      if (
        tally.messages === 0 &&
        now < tally.deliveredMillis + pullMemoryMillis &&
        tally.deliveredMillis > 0
      ) {
        const earlier = lastOf.get(last.subject);
        lastOf.set(last.subject, last);
        if (earlier && this.#inboxes.get(earlier.reply)?.pulls.at(-1) === earlier) {
          this.#forget(earlier.reply);
        }
      } else if (tally.messages === 0 || isOver(last, now) || this.#isAbandoned(last, now)) {
        this.#forget(reply);
      }
      if (++checked % sweptPerPull === 0) {
        yield;
      }
    }
  }

  /** The subscriber of a recent request may be reconnecting. */
  #isAbandoned({ reply, sinceMillis }: SentPull, now: number): boolean {
    return now >= sinceMillis + pullMemoryMillis && !this.#client.hasInterest(reply);
  }

  #forget(reply: string): void {
    this.#inboxes.get(reply)?.tally.close();
    this.#inboxes.delete(reply);
  }

  clear(): void {
    this.#refused.clear();
    for (const reply of this.#inboxes.keys()) {
      this.#forget(reply);
    }
  }
}

function batchOf({ wanted }: SentPull): number {
  return Math.max(1, wanted.batch);
}

function sumOf(open: readonly Rest[]): Owed {
  return {
    messages: open.reduce((sum, { batch }) => sum + batch, 0),
    bytes: open.reduce((sum, { maxBytes }) => sum + maxBytes, 0),
  };
}

function isOver({ wanted, sinceMillis }: SentPull, now: number): boolean {
  return wanted.expiresMillis !== 0 && now >= sinceMillis + wanted.expiresMillis + pullMemoryMillis;
}

/**
 * Drops the oldest requests that are complete, or whose end this server has missed, and adds a new
 * one.
 */
function append(inbox: Inbox, pull: SentPull): void {
  const { tally, pulls } = inbox;
  for (let oldest = pulls[0]; oldest !== undefined; oldest = pulls[0]) {
    const rest = inbox.requested - batchOf(oldest);
    if (
      tally.messages > rest &&
      !isOver(oldest, pull.sinceMillis) &&
      pulls.length < maxPullsPerInbox
    ) {
      break;
    }
    pulls.shift();
    inbox.requested = pulls.length === 0 ? 0 : rest;
  }
  tally.messages = Math.min(tally.messages, inbox.requested) + batchOf(pull);
  tally.bytes = (pulls.length === 0 ? 0 : tally.bytes) + Math.max(0, pull.wanted.maxBytes);
  inbox.requested += batchOf(pull);
  inbox.count++;
  pulls.push(pull);
}

/** Returns the unserved remainder of each open request, oldest first. */
function openPullsOf({ tally, pulls }: Inbox, now: number): readonly Rest[] {
  const open: Rest[] = [];
  let { messages, bytes } = tally;
  for (const pull of pulls.toReversed()) {
    const { wanted } = pull;
    const batch = Math.min(messages, batchOf(pull));
    const maxBytes = Math.min(bytes, Math.max(0, wanted.maxBytes));
    messages -= batch;
    bytes -= maxBytes;
    if (batch > 0 && (maxBytes > 0 || wanted.maxBytes <= 0)) {
      open.unshift({ ...wanted, ...pull, batch, maxBytes, expiresAt: expiryOf(pull, now) });
    }
  }
  return open;
}
