// Indexes the QoS 1 and 2 subscriptions of an account's persistent sessions, and selects the
// sessions that receive a message.

import { assert } from "../../base/assert.ts";
import { compareText } from "../../base/text.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import type { Message } from "../message/message.ts";
import { isNoLocal, type Subscription, type Terms, termsOf } from "../message/subscription.ts";
import { RecentResults } from "../message/topics.ts";
import { subscriptionOption } from "../packet/client-packets.ts";
import { qosIn } from "../packet/codes.ts";
import type { GroupTurns } from "./operations.ts";
import type { StoredSession } from "./stored-session.ts";

/** The subscriptions with one filter. */
export interface Group {
  readonly subject: string;
  readonly queue: string;
  readonly members: Map<StoredSession, Subscription>;
}

const noGroups: readonly Group[] = [];

export class StoredInterest {
  readonly #index: PatternTrie<Group> = new PatternTrie();
  readonly #matches: RecentResults<readonly Group[]> = new RecentResults((subject) =>
    this.#index.matchTopic(subject),
  );
  /**
   * The QoS 0 subscriptions that add an identifier or the retain flag to a delivery which another
   * subscription causes.
   */
  readonly #decorating: PatternTrie<Group> = new PatternTrie();
  readonly #decoratingGroups: Map<string, Group> = new Map();
  /** By filter. */
  readonly #groups: Map<string, Group> = new Map();
  readonly #onGroup: (group: Group, exists: boolean) => void;
  #sharedGroups = 0;

  constructor(onGroup: (group: Group, exists: boolean) => void) {
    this.#onGroup = onGroup;
  }

  add(session: StoredSession, subscription: Subscription): void {
    const { filter, subject, queue, options, id } = subscription;
    if (qosIn(options) === 0) {
      this.remove(session, filter);
      if (queue === "" && (id !== 0 || (options & subscriptionOption.retainAsPublished) !== 0)) {
        this.#addDecorating(session, subscription);
      }
      return;
    }
    this.#removeDecorating(session, filter);
    let group = this.#groups.get(filter);
    if (group === undefined) {
      group = { subject, queue, members: new Map() };
      this.#groups.set(filter, group);
      this.#index.add(subject, group);
      this.#matches.clear();
      this.#sharedGroups += queue === "" ? 0 : 1;
      this.#onGroup(group, true);
    }
    group.members.set(session, subscription);
  }

  #addDecorating(session: StoredSession, subscription: Subscription): void {
    const { filter, subject } = subscription;
    let group = this.#decoratingGroups.get(filter);
    if (group === undefined) {
      group = { subject, queue: "", members: new Map() };
      this.#decoratingGroups.set(filter, group);
      this.#decorating.add(subject, group);
    }
    group.members.set(session, subscription);
  }

  #removeDecorating(session: StoredSession, filter: string): void {
    const group = this.#decoratingGroups.get(filter);
    if (group?.members.delete(session) && group.members.size === 0) {
      this.#decoratingGroups.delete(filter);
      this.#decorating.remove(group.subject, group);
    }
  }

  remove(session: StoredSession, filter: string): void {
    this.#removeDecorating(session, filter);
    const group = this.#groups.get(filter);
    if (group?.members.delete(session) && group.members.size === 0) {
      this.#groups.delete(filter);
      this.#index.remove(group.subject, group);
      this.#matches.clear();
      this.#sharedGroups -= group.queue === "" ? 0 : 1;
      assert(this.#sharedGroups <= this.#groups.size, "only existing groups count as shared");
      this.#onGroup(group, false);
    }
  }

  get groups(): Iterable<Group> {
    return this.#groups.values();
  }

  matches(subject: string): boolean {
    return this.#matches.of(subject).length > 0;
  }

  /**
   * Whether a connected persistent session receives the QoS 1 and 2 messages of this shared filter.
   */
  hasConnectedMember(filter: string): boolean {
    return (
      this.#groups
        .get(filter)
        ?.members.keys()
        .some(({ owner }) => owner !== null) ?? false
    );
  }

  sharedGroups(subject: string): readonly Group[] {
    return this.#sharedGroups === 0
      ? noGroups
      : this.#matches.of(subject).filter(({ queue }) => queue !== "");
  }

  /**
   * Returns the member of a shared group that gets its next message, or null if the group has no
   * persistent member.
   */
  nextMember(subject: string, queue: string): readonly [StoredSession, Subscription] | null {
    const group = this.sharedGroups(subject).find((one) => one.queue === queue);
    return group === undefined ? null : preferredMember(group);
  }

  /**
   * Calls `onReceiver` once for each session with matching subscriptions, and once more for each
   * shared group that selects it. Every server gets the same result for each session, in whatever
   * order it learned of the subscriptions.
   */
  select(
    message: Message,
    from: string,
    turns: GroupTurns,
    onReceiver: (session: StoredSession, terms: Terms) => void,
  ): void {
    const groups = this.#matches.of(message.subject);
    const only = groups.length === 1 ? groups[0] : undefined;
    if (only?.queue !== "" || !this.#decorating.isEmpty) {
      this.#selectUnshared(groups, message, from, onReceiver);
      this.#selectShared(groups, message, turns, onReceiver);
      return;
    }
    only.members.forEach((subscription, session) => {
      if (applies(subscription, session, from)) {
        onReceiver(session, termsOf(message, subscription));
      }
    });
  }

  #selectUnshared(
    groups: readonly Group[],
    message: Message,
    from: string,
    onReceiver: (session: StoredSession, terms: Terms) => void,
  ): void {
    const merged = new Map<StoredSession, Terms>();
    for (const { members } of groups.filter(({ queue }) => queue === "")) {
      for (const [session, subscription] of members) {
        if (applies(subscription, session, from)) {
          merged.set(session, termsOf(message, subscription, merged.get(session)));
        }
      }
    }
    const decorating = merged.size === 0 ? [] : this.#decorating.matchTopic(message.subject);
    for (let [session, terms] of merged) {
      for (const { members } of decorating) {
        const subscription = members.get(session);
        terms =
          subscription && applies(subscription, session, from)
            ? termsOf(message, subscription, terms)
            : terms;
      }
      onReceiver(session, terms);
    }
  }

  #selectShared(
    groups: readonly Group[],
    message: Message,
    { served, passed }: GroupTurns,
    onReceiver: (session: StoredSession, terms: Terms) => void,
  ): void {
    const shared = groups
      .filter(({ queue }) => queue !== "" && !passed?.includes(queue))
      .sort((one, other) => compareText(one.queue, other.queue));
    for (const group of shared) {
      const [session, subscription] = preferredMember(group);
      if (session.owner !== null || !served.includes(group.queue)) {
        onReceiver(session, termsOf(message, subscription));
      }
    }
  }
}

function applies(subscription: Subscription, { client }: StoredSession, from: string): boolean {
  return !isNoLocal(subscription) || client !== from;
}

function preferredMember({ members }: Group): readonly [StoredSession, Subscription] {
  return members.entries().reduce((best, next) => (isPreferred(next[0], best[0]) ? next : best));
}

/**
 * Within a shared group, a connected session comes first, then the shortest queue, then the fewest
 * deliveries so far.
 */
function isPreferred(one: StoredSession, other: StoredSession): boolean {
  const order =
    Number(one.owner === null) - Number(other.owner === null) ||
    one.queue.size - other.queue.size ||
    one.queue.end - other.queue.end ||
    one.number - other.number;
  return order < 0;
}
