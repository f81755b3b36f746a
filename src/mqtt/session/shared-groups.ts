// Passes QoS 1 and 2 messages to the direct members of an account's shared groups: those that do
// not receive them from the session log. Such a message is their share in a group with persistent
// members, or was left unacknowledged by a member whose session ended.

import { fnvOfCodeUnits } from "../../base/fnv.ts";
import { utf8Length } from "../../base/text.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { Host } from "../../ports/host.ts";
import {
  DeliveryQueue,
  deliveryOf,
  type QueueLimits,
  type QueueTotals,
} from "../message/delivery-queue.ts";
import { type Message, messageBytes } from "../message/message.ts";
import { noIds, type Subscription } from "../message/subscription.ts";
import { internalPrefix } from "../message/topics.ts";
import { messageCodec } from "../store/operations.ts";
import { count, decode, encode, flag, listOf, record, text } from "../store/record-codec.ts";
import type { SessionStore } from "../store/session-store.ts";
import { tickMillis } from "../store/session-timers.ts";
import type { StreamClient } from "../store/stream-client.ts";

/** The most groups of one account for which this server remembers the members on other servers. */
export const maxAnnouncedGroups = 100_000;
/** A server's members are forgotten after this many ticks without an announcement. */
const silentTicks = 3;
const announcementBytes = 64 * 1024;
/**
 * Messages are passed on in slices of about this size, so that a long queue does not overrun a
 * route.
 */
const sliceBytes = 512 * 1024;
const sliceMillis = 10;
const messageOverheadBytes = 256;
/** A server that is stopping passes on at most this much. */
export const maxFinalHandoverBytes: number = 16 * 1024 * 1024;

const announcementCodec = record({
  server: text,
  groups: listOf(record({ queue: text, members: count })),
});
const transferCodec = record({ queue: text, message: messageCodec, mayTravel: flag });

export interface GroupMember {
  /** Returns false if the member may not receive the message, or has no space for it. */
  offer(message: Message, subscription: Subscription): boolean;
}

interface Group {
  /** The member whose turn is next comes first. */
  readonly local: Map<GroupMember, Subscription>;
  /** By server. */
  readonly remote: Map<string, { readonly members: number; readonly tick: number }>;
  /** Counts the turns between persistent and direct members. */
  turn: number;
  /** Counts the turns between servers. */
  serverTurn: number;
}

export interface SharedGroupsDeps extends Pick<Host, "timers"> {
  readonly client: InternalClient;
  readonly streams: Pick<StreamClient, "soon" | "after">;
  readonly server: string;
  readonly totals: QueueTotals;
  limits(): QueueLimits;
  store(): SessionStore | null;
  onDropped(queue: string): void;
}

export class SharedGroups implements Disposable {
  readonly #deps: SharedGroupsDeps;
  /** By queue group. */
  readonly #groups: Map<string, Group> = new Map();
  /** The groups whose number of local members is still to be announced. */
  readonly #changed: Set<string> = new Set();
  /** By queue group: the local members that receive its messages from the session log. */
  readonly #persistent: Map<string, Set<GroupMember>> = new Map();
  /**
   * By queue group: a subscription that tells other servers that the members here ignore the rows
   * of QoS 1 and 2 messages. After a partition, it is seen for as long as those members are.
   */
  readonly #markers: Map<string, Disposable> = new Map();
  readonly #waiting: DeliveryQueue;
  #link: DisposableStack | null = null;
  #subject = "";
  #tick = 0;
  #isPassing = false;

  constructor(deps: SharedGroupsDeps) {
    this.#deps = deps;
    this.#waiting = new DeliveryQueue(deps.totals);
  }

  [Symbol.dispose](): void {
    this.#link?.dispose();
  }

  /** Begins to exchange members and messages with the other servers that use this session log. */
  link(logId: string): void {
    const { client, timers, server } = this.#deps;
    this.#link?.dispose();
    const link = new DisposableStack();
    this.#link = link;
    this.#subject = `${internalPrefix}share.${logId}`;
    link.use(
      client.subscribe(this.#subject, { deliver: ({ body }) => this.#onAnnouncement(body) }),
    );
    link.use(
      client.subscribe(this.#subjectOf(server), { deliver: ({ body }) => this.#onTransfer(body) }),
    );
    link.defer(() => {
      for (const marker of this.#markers.values()) {
        marker[Symbol.dispose]();
      }
      this.#markers.clear();
    });
    link.use(timers.every(tickMillis, () => this.#onTick()));
  }

  #subjectOf(server: string): string {
    return `${this.#subject}.${server}`;
  }

  // --- members

  add(member: GroupMember, subscription: Subscription): void {
    this.#open(subscription.queue).local.set(member, subscription);
    this.#removePersistent(member, subscription.queue);
    this.#onChanged(subscription.queue);
  }

  addPersistent(member: GroupMember, queue: string): void {
    this.remove(member, queue);
    this.#persistent.set(
      queue,
      (this.#persistent.get(queue) ?? new Set<GroupMember>()).add(member),
    );
    this.reviewMarker(queue);
  }

  #removePersistent(member: GroupMember, queue: string): void {
    const members = this.#persistent.get(queue);
    if (members?.delete(member) && members.size === 0) {
      this.#persistent.delete(queue);
      this.reviewMarker(queue);
    }
  }

  remove(member: GroupMember, queue: string): void {
    this.#removePersistent(member, queue);
    if (this.#groups.get(queue)?.local.delete(member)) {
      this.#onChanged(queue);
      this.#closeIfEmpty(queue);
    }
  }

  #open(queue: string): Group {
    const group = this.#groups.get(queue) ?? {
      local: new Map(),
      remote: new Map(),
      turn: 0,
      serverTurn: 0,
    };
    this.#groups.set(queue, group);
    return group;
  }

  #closeIfEmpty(queue: string): void {
    const group = this.#groups.get(queue);
    if (group?.local.size === 0 && group.remote.size === 0) {
      this.#groups.delete(queue);
    }
  }

  /**
   * Whether the fabric may select a member that ignores a QoS 1 or 2 message, because its server
   * takes a persistent member to be connected.
   */
  mayIgnoreRows(queue: string): boolean {
    return this.#link !== null && this.#deps.client.hasListener(this.#markerOf(queue), queue);
  }

  /** Called when the members of a group have changed, here or in the session log. */
  reviewMarker(queue: string): void {
    const { client, store } = this.#deps;
    const [direct] = this.#groups.get(queue)?.local.values() ?? [];
    const ignoresRows =
      this.#persistent.has(queue) ||
      (direct !== undefined && store()?.state.interest.hasConnectedMember(direct.filter));
    if (!ignoresRows) {
      this.#markers.get(queue)?.[Symbol.dispose]();
      this.#markers.delete(queue);
    } else if (this.#link?.disposed === false && !this.#markers.has(queue)) {
      this.#markers.set(
        queue,
        client.subscribe(this.#markerOf(queue), { deliver: () => undefined }, queue),
      );
    }
  }

  /** The hash only shortens the search for the queue group. */
  #markerOf(queue: string): string {
    return `${this.#subject}.logged.${fnvOfCodeUnits(queue).toString(36)}`;
  }

  #onChanged(queue: string): void {
    this.reviewMarker(queue);
    if (this.#link !== null && this.#changed.size === 0) {
      this.#deps.streams.soon(() => this.#announce());
    }
    if (this.#link !== null) {
      this.#changed.add(queue);
    }
  }

  #announce(): void {
    const { client, server } = this.#deps;
    const groups: { queue: string; members: number }[] = [];
    let bytes = 0;
    for (const queue of this.#changed) {
      this.#changed.delete(queue);
      groups.push({ queue, members: this.#groups.get(queue)?.local.size ?? 0 });
      bytes += utf8Length(queue);
      if (bytes >= announcementBytes || this.#changed.size === 0) {
        const announcement = { server, groups: groups.splice(0) };
        client.publish(this.#subject, encode(announcementCodec, announcement));
        bytes = 0;
      }
    }
  }

  #onAnnouncement(body: Uint8Array): void {
    const { server = "", groups = [] } = decode(announcementCodec, body) ?? {};
    // The id becomes part of a subject.
    if (server === this.#deps.server || !/^\w{1,64}$/.test(server)) {
      return;
    }
    for (const { queue, members } of groups) {
      if (members === 0) {
        this.#groups.get(queue)?.remote.delete(server);
        this.#closeIfEmpty(queue);
      } else if (this.#groups.size < maxAnnouncedGroups || this.#groups.has(queue)) {
        this.#open(queue).remote.set(server, { members, tick: this.#tick });
      }
    }
  }

  #onTick(): void {
    this.#tick += 1;
    for (const [queue, { local, remote }] of this.#groups) {
      for (const [server, { tick }] of remote) {
        if (this.#tick - tick > silentTicks) {
          remote.delete(server);
        }
      }
      if (local.size > 0) {
        this.#onChanged(queue);
      } else {
        this.#closeIfEmpty(queue);
      }
    }
  }

  /** Returns the number of members on each other server that is reachable. */
  #reachable({ remote }: Group): (readonly [server: string, members: number])[] {
    return Array.from(remote, ([server, { members }]) => [server, members] as const).filter(
      ([server]) => this.#deps.client.hasInterest(this.#subjectOf(server)),
    );
  }

  // --- messages

  /**
   * Takes one turn in a group with this many connected persistent members. Returns whether it is
   * the turn of a direct member.
   */
  takeTurn(queue: string, persistentMembers: number): boolean {
    const group = this.#groups.get(queue);
    if (group === undefined) {
      return false;
    }
    const direct = this.#reachable(group).reduce((sum, [, one]) => sum + one, group.local.size);
    group.turn += 1;
    return group.turn % (direct + persistentMembers) < direct;
  }

  /**
   * Gives a message that the caller no longer changes to a direct member or, if none takes it, to a
   * persistent one.
   */
  pass(message: Message, queue: string): void {
    if (this.#waiting.isFull(this.#deps.limits(), true)) {
      this.#deps.onDropped(queue);
      return;
    }
    this.#waiting.add(deliveryOf(message, { qos: message.qos, retain: false, ids: noIds, queue }));
    if (!this.#isPassing) {
      this.#isPassing = true;
      this.#deps.streams.soon(() => this.#passSlice());
    }
  }

  /** Passes on the waiting messages at once, because the server is stopping. */
  flush(): void {
    this.#announce();
    this.#passUpTo(maxFinalHandoverBytes);
  }

  #passSlice(): void {
    this.#passUpTo(this.#deps.store()?.writer.isFull ? 0 : sliceBytes);
    this.#isPassing = this.#waiting.size > 0;
    if (this.#isPassing) {
      this.#deps.streams.after(sliceMillis, () => this.#passSlice());
    }
  }

  #passUpTo(maxBytes: number): void {
    const waiting = this.#waiting;
    let bytes = 0;
    for (let next = waiting.at(waiting.first); next !== null; next = waiting.at(waiting.first)) {
      if (bytes >= maxBytes) {
        return;
      }
      bytes += messageOverheadBytes + messageBytes(next.message);
      waiting.finish(waiting.first);
      const server = this.#nextServer(next.queue);
      if (server === null) {
        this.#deliver(next.message, next.queue, true);
      } else {
        this.#transfer(server, next.message, next.queue, true);
      }
    }
  }

  /** Returns null if it is the turn of this server. */
  #nextServer(queue: string): string | null {
    const group = this.#groups.get(queue);
    if (group === undefined) {
      return null;
    }
    const servers = this.#reachable(group);
    group.serverTurn += 1;
    let turn = group.serverTurn % servers.reduce((sum, [, one]) => sum + one, group.local.size);
    for (const [server, members] of servers) {
      turn -= members;
      if (turn < 0) {
        return server;
      }
    }
    return null;
  }

  #transfer(server: string, message: Message, queue: string, mayTravel: boolean): void {
    const transfer = encode(transferCodec, { queue, message, mayTravel });
    this.#deps.client.publish(this.#subjectOf(server), transfer);
  }

  #onTransfer(body: Uint8Array): void {
    const transfer = decode(transferCodec, body);
    if (transfer !== null) {
      this.#deliver(transfer.message, transfer.queue, transfer.mayTravel);
    }
  }

  /** With `mayTravel`, one other server is tried if no member on this server takes the message. */
  #deliver(message: Message, queue: string, mayTravel: boolean): void {
    const group = this.#groups.get(queue);
    for (const [member, subscription] of group?.local ?? []) {
      if (member.offer(message, subscription)) {
        if (group?.local.delete(member)) {
          group.local.set(member, subscription);
        }
        return;
      }
    }
    const [server] = (mayTravel && group ? this.#reachable(group)[0] : undefined) ?? [];
    if (server !== undefined) {
      this.#transfer(server, message, queue, false);
    } else if (!this.#deps.store()?.queueForGroup(message, queue) && group !== undefined) {
      this.#deps.onDropped(queue);
    }
  }
}
