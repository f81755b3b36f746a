// Sends the pull requests that a former leader could not hand over to the next leader, once that
// one serves their consumer. This happens when the leader was cut off or deposed.

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import { isInbox, returnAddressOf } from "../../../broker/imports/return-address.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { nextSubject } from "../../consumer/receive/next-handler.ts";
import { endOfImport, endOfRequest } from "../../consumer/receive/status-headers.ts";
import {
  type LeaderNotices,
  type OpenPull,
  type PassOnOptions,
  type PullCluster,
  type StreamStates,
  unknownEntry,
} from "../../stream/receiver-state.ts";
import { holdKeyOf, idOf, type StreamName } from "../../stream/stream-name.ts";
import { type HoldingDeps, isAway } from "../hold/holding-deps.ts";
import type { Holds } from "../hold/holds.ts";
import {
  interestRestoredMillis,
  maxLateStatusMillis,
  maxOrphanMillis,
  maxOrphanPollMillis,
  minOrphanPollMillis,
} from "../timing.ts";
import { resumeMessage } from "./resumed-pull.ts";

const stepPulls = 256;

/**
 * The requests of one consumer with one reply subject, or its other messages for the next leader.
 */
interface Orphans extends PassOnOptions {
  readonly stream: StreamName;
  readonly consumer: string;
  readonly pulls: readonly OpenPull[];
  readonly notices?: LeaderNotices;
  readonly untilMillis: number;
}

export class OrphanedPulls implements PullCluster {
  serverLostAt: number = Number.NEGATIVE_INFINITY;
  readonly onHandedOver: PullCluster["onHandedOver"];
  readonly #deps: HoldingDeps;
  readonly #holds: Holds;
  /** By stream ID. */
  readonly #orphans: Map<string, Set<Orphans>> = new Map();

  constructor(deps: HoldingDeps, holds: Holds, onHandedOver: PullCluster["onHandedOver"]) {
    this.onHandedOver = onHandedOver;
    this.#holds = holds;
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#orphans.size === 0;
  }

  get all(): readonly StreamStates[] {
    const all = this.#orphans.values().flatMap((ofStream) => ofStream.values());
    return Array.from(all, ({ stream, pulls }) => ({ ...stream, states: pulls }));
  }

  get serverId(): string {
    return this.#deps.self().id;
  }

  entryOf({ origin }: PassingMessage, stream: StreamName): string {
    const peer = this.#deps.meshPeerOf(origin);
    // The gates of a reopening stream have taken the requests of all servers.
    const isReleased = !(peer || this.#deps.clientOf(stream.account)?.connectionIdAt(origin));
    return isReleased && this.#holds.get("mesh", idOf(stream))?.isReopening ? unknownEntry : peer;
  }

  isAway(account: string, reply: string): boolean {
    return isAway(this.#deps, returnAddressOf(reply) ?? { account, inbox: reply });
  }

  endAtReturnAddress(account: string, pull: OpenPull): boolean {
    const address = returnAddressOf(pull.reply);
    if (address === null || !this.#deps.importsFrom(address.account, account)) {
      return false;
    }
    const client = this.#deps.clientOf(address.account);
    // A subscription with a wider wildcard does not show that the client has reconnected.
    const own = [address.inbox, `${address.inbox.slice(0, address.inbox.lastIndexOf("."))}.*`];
    const isListening = client?.fabric
      .match(client.account, address.inbox)
      .some(({ subject, queue }) => queue === "" && own.includes(subject) && isInbox(subject));
    if (isListening) {
      client?.publish(address.inbox, "", { headers: endOfImport(pull) });
    }
    return isListening === true;
  }

  passOn(stream: StreamName, all: readonly OpenPull[], options: PassOnOptions = {}): void {
    const waitMillis = options.entry === undefined ? maxOrphanMillis : interestRestoredMillis;
    const latest = this.#deps.clock.monotonicMillis() + waitMillis;
    const groups = Map.groupBy(all, ({ consumer, reply }) => `${consumer} ${reply}`);
    for (const pulls of groups.values()) {
      const expiresAt = pulls.reduce((max, pull) => Math.max(max, pull.expiresAt), 0);
      const untilMillis = Math.min(latest, expiresAt + maxLateStatusMillis);
      this.#add({ stream, consumer: pulls[0]?.consumer ?? "", ...options, pulls, untilMillis });
    }
  }

  passOnNotices(
    stream: StreamName,
    consumer: string,
    millis: number,
    notices: LeaderNotices,
  ): void {
    const untilMillis = this.#deps.clock.monotonicMillis() + millis;
    this.#add({ stream, consumer, pulls: [], notices, untilMillis });
  }

  #add(orphans: Orphans): void {
    const id = idOf(orphans.stream);
    if (!this.#orphans.has(id)) {
      this.#deps.later(minOrphanPollMillis, this.#poll(id, minOrphanPollMillis));
    }
    this.#orphans.getOrInsert(id, new Set()).add(orphans);
  }

  /**
   * Sends the notices ahead of the held pull requests. With ack policy "all", a later delivery
   * would be acknowledged with the unsent ones.
   */
  onLeading(stream: StreamName): void {
    for (const orphans of this.#orphans.get(idOf(stream)) ?? []) {
      if (orphans.notices) {
        this.#review(orphans, false);
      }
    }
  }

  *#poll(id: string, waitedMillis: number): Gradual<void> {
    const all = this.#orphans.get(id) ?? new Set();
    // A hold could refuse the requests with "no responders".
    const isHeld = (): boolean => this.#holds.get("mesh", id) !== null;
    yield* forEachInBatches(all, stepPulls, (orphans) => this.#review(orphans, isHeld()));
    const millis = Math.min(1.25 * waitedMillis, maxOrphanPollMillis);
    if (all.size > 0) {
      this.#deps.later(millis, this.#poll(id, millis));
    } else {
      this.#orphans.delete(id);
    }
  }

  /**
   * Sends, expires or keeps the orphaned requests. After a restart, their account may not be loaded
   * yet.
   */
  #review(orphans: Orphans, mustWait: boolean): void {
    const { stream, consumer, pulls, entry, untilMillis } = orphans;
    const subject = nextSubject(stream.name, consumer);
    const client = this.#deps.clientOf(stream.account);
    const now = this.#deps.clock.monotonicMillis();
    if (now >= untilMillis) {
      this.#orphans.get(idOf(stream))?.delete(orphans);
      // An entry server has resumed its own requests, so they need no status.
      if (client !== null && entry === undefined) {
        endWithStatus(client, pulls, now);
      }
    } else if (!mustWait && client?.hasListener(subject) && !this.#isAtEntry(client, orphans)) {
      this.#orphans.get(idOf(stream))?.delete(orphans);
      send(client, subject, orphans, now);
    }
  }

  /**
   * Whether the subscriber may still be at the entry server, which resumes the requests itself. A
   * gateway hides its server.
   */
  #isAtEntry({ fabric, account }: InternalClient, { entry, pulls }: Orphans): boolean {
    if (entry === undefined) {
      return false;
    }
    const subscribers = fabric.match(account, pulls[0]?.reply ?? "");
    const peers = subscribers.map(({ slot }) => this.#deps.meshPeerOf(slot));
    return peers.length === 0 || peers.includes(unknownEntry) || peers.includes(entry);
  }
}

function endWithStatus(client: InternalClient, pulls: readonly OpenPull[], now: number): void {
  for (const { reply, batch, maxBytes, expiresAt } of pulls) {
    const line = now < expiresAt ? "409 Leadership Change" : "408 Request Timeout";
    client.publish(reply, "", { headers: endOfRequest(line, batch, maxBytes) });
  }
}

function send(client: InternalClient, subject: string, orphans: Orphans, now: number): void {
  const { stream, pulls, isLate, term, notices } = orphans;
  const source = isLate ? "late" : "leader";
  for (const notice of notices?.(now) ?? []) {
    // Only a release passes the gates, and only a publish crosses a leaf node link.
    const message = client.messageOf({ subject, ...notice });
    if (client.release(message, holdKeyOf(stream), false) === 0) {
      client.publish(message.subject, message.body, notice);
    }
  }
  for (const [at, pull] of pulls.entries()) {
    const known = { term, origin: pull.origin };
    const message = resumeMessage(pull, source, at === 0 && !isLate, now, known);
    client.publish(subject, message.body, message);
  }
}
