// Compares what subscribers and requesters received in a topology with what their twins received on
// the oracle. Each function throws an error that describes the first difference.

import type { Topic } from "./topology-plan.ts";
import { type Endpoint, type Reach, reachOf } from "./topology-rules.ts";

export interface Party extends Endpoint {
  readonly server: number;
}

export interface Message {
  readonly id: number;
  readonly topic: Topic;
  readonly key: string;
  readonly subject: string;
  readonly publisher: Party;
  readonly isRequest: boolean;
  /** The number of each subscriber that responded, once per response. */
  readonly responders: number[];
}

export interface Receipt {
  readonly id: number;
  readonly subject: string;
}

export interface Subscriber {
  readonly number: number;
  readonly party: Party;
  readonly pattern: string;
  /**
   * Empty for a plain subscription. The twin is always plain, so it shows which members could have
   * been chosen.
   */
  readonly queue: string;
  readonly received: Receipt[];
  readonly receivedByTwin: Receipt[];
}

export function describeSubscriber({ number, party, pattern, queue }: Subscriber): string {
  const what = `${pattern} ${queue}`.trim();
  return `subscriber ${number} (${what}, account ${party.account}, server ${party.server})`;
}

function describeMessage({ id, subject, publisher, topic, isRequest }: Message): string {
  const from = `account ${publisher.account}, server ${publisher.server}`;
  return `${isRequest ? "request" : "message"} ${id} (${topic.kind} ${subject}, ${from})`;
}

function subjectsOf(receipts: readonly Receipt[], { id }: Message): readonly string[] {
  return receipts.filter((receipt) => receipt.id === id).map(({ subject }) => subject);
}

function reach({ topic, key, publisher }: Message, { party }: Subscriber): Reach {
  return reachOf(topic, key, publisher, party);
}

export function checkDeliveries(
  messages: readonly Message[],
  subscribers: readonly Subscriber[],
): void {
  const groups = Map.groupBy(subscribers, ({ queue }) => queue);
  for (const message of messages) {
    for (const [queue, members] of groups) {
      if (queue === "") {
        checkPlain(message, members);
      } else {
        checkGroup(message, members);
      }
    }
    checkResponses(message, subscribers);
  }
  checkOrder(messages, subscribers);
}

function checkPlain(message: Message, subscribers: readonly Subscriber[]): void {
  for (const subscriber of subscribers) {
    const got = subjectsOf(subscriber.received, message);
    const onOracle = subjectsOf(subscriber.receivedByTwin, message);
    const rule = got.length + onOracle.length === 0 ? "blocked" : reach(message, subscriber);
    const wanted = {
      "as-oracle": onOracle,
      blocked: [],
      unmapped: got.length === 0 ? [] : [message.subject],
    }[rule];
    if (got.join() !== wanted.join()) {
      const who = describeSubscriber(subscriber);
      throw new Error(`${who} got ${describeMessage(message)} as [${got}], not [${wanted}]`);
    }
  }
}

function checkGroup(message: Message, all: readonly Subscriber[]): void {
  const members = all
    .filter(({ received, receivedByTwin }) =>
      [received, receivedByTwin].some((receipts) => subjectsOf(receipts, message).length > 0),
    )
    .filter((member) => reach(message, member) !== "unmapped");
  const matching = members.filter(
    (member) => subjectsOf(member.receivedByTwin, message).length > 0,
  );
  const eligible = matching.filter((member) => reach(message, member) === "as-oracle");
  let count = 0;
  for (const member of members) {
    for (const subject of subjectsOf(member.received, message)) {
      count += 1;
      if (
        !(eligible.includes(member) && subjectsOf(member.receivedByTwin, message).includes(subject))
      ) {
        const who = describeSubscriber(member);
        throw new Error(`${who} should not get ${describeMessage(message)} as ${subject}`);
      }
    }
  }
  // A server may pick a member that a link further on denies the message to.
  const minimum = eligible.length > 0 && eligible.length === matching.length ? 1 : 0;
  if (count < minimum || count > 1) {
    const who = matching.map(describeSubscriber).join(", ");
    throw new Error(`a queue group got ${describeMessage(message)} ${count} times: ${who}`);
  }
}

/**
 * Every subscriber responds to every request. Only a response from behind a stream import has no
 * way back.
 */
function checkResponses(message: Message, subscribers: readonly Subscriber[]): void {
  const { isRequest, topic, publisher, responders } = message;
  const wanted = subscribers
    .filter(({ party }) => topic.kind !== "stream" || party.account === publisher.account)
    .flatMap(({ number, received }) => subjectsOf(received, message).map(() => number));
  if (isRequest && responders.toSorted().join() !== wanted.toSorted().join()) {
    throw new Error(`${describeMessage(message)} was answered by [${responders}], not [${wanted}]`);
  }
}

/** Topics may take different paths, so order is kept per publisher and topic. */
function checkOrder(messages: readonly Message[], subscribers: readonly Subscriber[]): void {
  const byId = new Map(messages.map((message) => [message.id, message]));
  for (const subscriber of subscribers.filter(({ queue }) => queue === "")) {
    const latest = new Map<string, number>();
    for (const { id } of subscriber.received) {
      const message = byId.get(id);
      const sequence = `${message?.publisher.server} ${message?.topic.number}`;
      if (message === undefined || id < (latest.get(sequence) ?? 0)) {
        throw new Error(`${describeSubscriber(subscriber)} got message ${id} late or out of order`);
      }
      latest.set(sequence, id);
    }
  }
}

/** During failures messages may be lost, but none may arrive twice. */
export function checkNoDuplicates(
  messages: readonly Message[],
  subscribers: readonly Subscriber[],
): void {
  // Both ends of a link apply an import until they have agreed that they share it.
  const checked = messages.filter(
    ({ topic }) => topic.kind === "mapping" || topic.sites.length === 1,
  );
  for (const message of checked) {
    const twice = subscribers.find(({ received }) => subjectsOf(received, message).length > 1);
    if (twice !== undefined) {
      throw new Error(`${describeSubscriber(twice)} got ${describeMessage(message)} twice`);
    }
  }
}

/** Two members with at least this many messages between them must both have some. */
const minSharedMessages = 100;

/** Checks that members which are equally far from the publisher share the messages of a burst. */
export function checkSharing({ topic, publisher }: Message, members: readonly Subscriber[]): void {
  const isAppliedAtRoot = topic.kind === "plain" || topic.sites[0]?.parent === null;
  const placeOf = ({ party: { site, server } }: Subscriber): string =>
    isAppliedAtRoot && publisher.site.parent === null && site.parent?.parent === null
      ? `leaf of ${site.hubs}`
      : `cluster ${site.clusters.find((servers) => servers.includes(server))}`;
  for (const peers of Map.groupBy(members, placeOf).values()) {
    const total = peers.reduce((sum, { received }) => sum + received.length, 0);
    const starved = peers.find(({ received }) => received.length === 0);
    if (total >= minSharedMessages && starved !== undefined) {
      throw new Error(`${describeSubscriber(starved)} got none of ${total} queue messages`);
    }
  }
}
