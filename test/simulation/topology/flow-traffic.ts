// Keeps numbered messages and requests flowing on the topics of a topology, and checks how often
// each has arrived. The publishers and subscribers are drawn once and stay for the whole run.

import type { ConfiguredServers } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import type { Party } from "./topology-checks.ts";
import {
  innerSubject,
  outerSubject,
  type Site,
  serversOf,
  subjectIn,
  type Topic,
} from "./topology-plan.ts";
import { linksCrossed, reachOf } from "./topology-rules.ts";

const key = "a";
const intervalMillis = 50;

/** The way of a message from its publisher to one receiver, and of the response back. */
export interface Path {
  readonly topic: Topic;
  readonly from: Party;
  readonly to: Party;
  /** The leaf node links that it may cross, each named by its lower site. */
  readonly crossed: readonly Site[];
}

/** The exceptions to "exactly once", for a message that was published at `sentMillis`. */
export interface Allowance {
  mayLose(path: Path, sentMillis: number): boolean;
  mayRepeat(path: Path, sentMillis: number): boolean;
}

export interface TrafficPlan {
  readonly sites: readonly Site[];
  readonly topics: readonly Topic[];
  /** The servers beyond a long line. Each topic has a publisher there, if its account exists. */
  readonly distant: readonly number[];
}

interface Client extends Party {
  readonly connection: SimulatedClient;
}

interface Receiver {
  readonly party: Party;
  readonly isQueueMember: boolean;
}

/** One plain subscriber or the queue group, and the paths to the members that a flow can reach. */
interface Audience {
  readonly members: readonly Receiver[];
  readonly paths: readonly Path[];
}

interface Flow {
  readonly topic: Topic;
  readonly publisher: Client;
  readonly audiences: readonly Audience[];
  readonly inbox: string;
}

interface Message {
  readonly id: number;
  readonly flow: Flow;
  readonly sentMillis: number;
  readonly isRequest: boolean;
  /** One entry for each delivery, and for each response that reached the publisher. */
  readonly deliveries: Receiver[];
  readonly responses: Receiver[];
}

export class FlowTraffic {
  readonly #servers: ConfiguredServers;
  readonly #plan: TrafficPlan;
  readonly #random: SimulatedRandom;
  readonly #clients: Map<string, Client> = new Map();
  readonly #flows: readonly Flow[];
  /** The messages since the last check. */
  readonly #messages: Map<number, Message> = new Map();
  /** Messages that arrived after their check. */
  readonly #late: string[] = [];
  #lastId = 0;

  constructor(servers: ConfiguredServers, plan: TrafficPlan, random: SimulatedRandom) {
    this.#servers = servers;
    this.#plan = plan;
    this.#random = random;
    this.#flows = plan.topics.flatMap((topic) => {
      const receivers = this.#subscribe(topic);
      return [plan.distant, []].map((preferred, at) =>
        this.#openFlow(topic, this.#publisher(topic, preferred), receivers, at),
      );
    });
  }

  #siteWith(account: string, sites: readonly Site[] = this.#plan.sites): Site {
    return this.#random.pick(sites.filter(({ accounts }) => accounts.includes(account)));
  }

  #client(account: string, site: Site, server = this.#random.pick(serversOf(site))): Client {
    return this.#clients.getOrInsertComputed(`${server} ${account}`, () => ({
      site,
      account,
      server,
      connection: this.#servers.client(server, account),
    }));
  }

  /**
   * Every server of one site has a queue member, so that a message which is imported twice shows.
   */
  #subscribe(topic: Topic): readonly Receiver[] {
    const account = topic.accounts.at(-1) ?? "";
    const site = this.#siteWith(account, this.#random.pick([topic.sites, this.#plan.sites]));
    const anywhere = (): Client => this.#client(account, this.#siteWith(account));
    const plain = [this.#client(account, this.#siteWith(account, topic.sites)), anywhere()];
    const members = [
      ...serversOf(site).map((server) => this.#client(account, site, server)),
      ...(this.#random.isOne(3) ? [anywhere()] : []),
    ];
    return [...plain, ...members].map((party, at) => {
      const receiver = { party, isQueueMember: at >= plain.length };
      const pattern = `${subjectIn(topic, account, key)}${receiver.isQueueMember ? " workers" : ""}`;
      party.connection.subscribe(pattern, ({ body, reply }) => {
        this.#sent(body)?.deliveries.push(receiver);
        if (reply !== "") {
          party.connection.publish(reply, `${body} ${at}`);
        }
      });
      return receiver;
    });
  }

  #publisher({ accounts: [account = ""] }: Topic, preferred: readonly number[]): Client {
    const all = this.#plan.sites
      .filter(({ accounts }) => accounts.includes(account))
      .flatMap((site) => serversOf(site).map((server) => ({ site, server })));
    const best = all.filter(({ server }) => preferred.includes(server));
    const chosen = this.#random.pick(best.length > 0 ? best : all);
    return this.#client(account, chosen.site, chosen.server);
  }

  #openFlow(topic: Topic, publisher: Client, receivers: readonly Receiver[], number: number): Flow {
    const inbox = `_INBOX.${topic.number}.${number}`;
    publisher.connection.subscribe(inbox, ({ body }) => {
      const [id = "", at] = body.split(" ");
      // The status "no responders" has no body.
      const responder = receivers[Number(at)];
      if (responder !== undefined) {
        this.#sent(id)?.responses.push(responder);
      }
    });
    const plain = receivers.filter(({ isQueueMember }) => !isQueueMember);
    const group = receivers.filter(({ isQueueMember }) => isQueueMember);
    const audiences = [...plain.map((receiver) => [receiver]), group].map((members) => ({
      members,
      paths: members
        .filter(({ party }) => reachOf(topic, key, publisher, party) === "as-oracle")
        .map(({ party: to }) => ({
          topic,
          from: publisher,
          to,
          crossed: linksCrossed(topic, publisher, to),
        })),
    }));
    return { topic, publisher, audiences, inbox };
  }

  #sent(id: string): Message | undefined {
    const message = this.#messages.get(Number(id));
    if (message === undefined) {
      this.#late.push(id);
    }
    return message;
  }

  /** Publishes on every flow at a steady rate while this much time passes. */
  async flow(millis: number): Promise<void> {
    for (let spent = 0; spent < millis; spent += intervalMillis) {
      for (const flow of this.#flows) {
        this.#publish(flow, this.#random.isOne(4));
      }
      await this.#servers.run(intervalMillis);
    }
  }

  /**
   * A service import subscribes to its responses at its first request. As on nats-server, a gateway
   * bridges only two seconds until that interest arrives, so it must not be created in a pause.
   */
  requestOnce(): void {
    for (const flow of this.#flows) {
      this.#publish(flow, true);
    }
  }

  #publish(flow: Flow, wantsResponse: boolean): void {
    const { topic, publisher, inbox } = flow;
    const id = ++this.#lastId;
    // A response has no way back through a stream import.
    const isRequest = wantsResponse && topic.kind !== "stream";
    const sentMillis = this.#servers.simulation.time.monotonicMillis();
    this.#messages.set(id, { id, flow, sentMillis, isRequest, deliveries: [], responses: [] });
    const subject = topic.kind === "service" ? outerSubject(topic, key) : innerSubject(topic, key);
    publisher.connection.publish(subject, String(id), isRequest ? inbox : "");
  }

  /**
   * Call this when no message is in flight. Throws an error that describes the first wrong counts,
   * and otherwise returns the number of deliveries that had to happen.
   */
  check(allowance: Allowance): number {
    const errors = this.#late.map((id) => `message ${id} arrived after the links had settled`);
    let required = 0;
    for (const message of this.#messages.values()) {
      for (const { members, paths } of message.flow.audiences) {
        const bounds = boundsOf(paths, message.sentMillis, allowance);
        required += bounds.min;
        errors.push(...errorsOf(message, members, bounds));
      }
    }
    this.#messages.clear();
    if (errors.length > 0) {
      const shown = errors.length > 4 ? [...errors.slice(0, 3), ...errors.slice(-1)] : errors;
      throw new Error(`${errors.length} wrong counts, among them:\n${shown.join("\n")}`);
    }
    return required;
  }
}

interface Bounds {
  readonly min: number;
  readonly max: number;
}

function boundsOf(paths: readonly Path[], sentMillis: number, allowance: Allowance): Bounds {
  if (paths.length === 0) {
    return { min: 0, max: 0 };
  }
  return {
    min: paths.some((path) => allowance.mayLose(path, sentMillis)) ? 0 : 1,
    max: paths.some((path) => allowance.mayRepeat(path, sentMillis)) ? Number.POSITIVE_INFINITY : 1,
  };
}

function errorsOf(message: Message, members: readonly Receiver[], { min, max }: Bounds): string[] {
  const { id, flow, sentMillis, isRequest, deliveries, responses } = message;
  const [delivered = 0, answered = 0] = [deliveries, responses].map(
    (list) => list.filter((receiver) => members.includes(receiver)).length,
  );
  const isRight = (count: number): boolean => count >= min && count <= max;
  if (isRight(delivered) && (!isRequest || isRight(answered))) {
    return [];
  }
  const kind = members[0]?.isQueueMember ? "the queue group" : "the subscriber";
  const what = `${isRequest ? "request" : "message"} ${id} of topic ${flow.topic.number}`;
  const from = `from server ${flow.publisher.server} at ${Math.round(sentMillis)} ms`;
  const to = `${kind} on ${members.map(({ party }) => party.server)}`;
  const counts = `${delivered} times${isRequest ? `, with ${answered} responses` : ""}`;
  return [`${what} ${from} reached ${to} ${counts}`];
}
