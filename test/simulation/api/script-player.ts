// Plays an API script against a deployment and records every reply. Only times, the server's
// version and the fields that describe a cluster are taken out of the transcript.

import { bytesAsLatin1 } from "../../../src/base/latin1-text.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import { isStatus, type Received, type SimulatedClient } from "../host/simulated-client.ts";
import { type Json, type RequestStep, type Step, streamNames } from "./api-script.ts";

export interface Deployment {
  /** One for each server. Requests go through them in turn. */
  readonly clients: readonly SimulatedClient[];
  readonly replicas: number;
  readonly timers: Timers;
  /** The pause after each step, in which a second reply to one request would arrive. */
  readonly settleMillis: number;
  /** Servers restart, which changes a consumer's stream positions. */
  readonly reopensStreams?: boolean;
  /** `/jsz` of every server, with this query. */
  readonly jsz: (query: string) => Promise<readonly Json[]>;
}

export interface Recorded {
  readonly step: Step | "final state";
  readonly replies: unknown;
}

interface Outgoing {
  readonly client: SimulatedClient;
  readonly subject: string;
  readonly body: string;
  readonly headers?: string;
}

const replyTimeoutMillis = 5000;
const demotionMillis = 2000;
const timeFields = new Set(["ts", "created", "first_ts", "last_ts", "time"]);
const clusterFields = new Set([
  "cluster",
  "num_replicas",
  "stream_raft_group",
  "consumer_raft_groups",
]);
/**
 * Each replica notes `last_active` when it applies the change, so the times differ. So do the ages
 * in `oldest_unfinished`.
 */
const otherFields = new Set(["_nats.ver", "last_active", "oldest_unfinished"]);

export class ScriptPlayer {
  readonly #deployment: Deployment;
  readonly #scaled: Set<string> = new Set();
  #requests = 0;

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
  }

  /** Waits until JetStream answers through every server. */
  async ready(): Promise<void> {
    for (const client of this.#deployment.clients) {
      await this.#until("JetStream is ready", async () => {
        const reply = await client.request("$JS.API.STREAM.NAMES", "", "", 500);
        return reply?.body.includes('"total"') === true && !reply.body.includes('"error"');
      });
    }
  }

  async play(steps: readonly Step[]): Promise<Recorded[]> {
    const transcript: Recorded[] = [];
    for (const step of steps) {
      const replies = await this.#do(step);
      const stream = streamOf(step);
      const state = stream === null ? null : await this.#streamState(stream);
      transcript.push({ step, replies: this.#comparable({ replies, state }) });
    }
    return transcript;
  }

  /**
   * Sends the requests concurrently through different servers, or sequentially in `order`. Returns
   * the replies to each.
   */
  async race(steps: readonly RequestStep[], order: readonly number[] | null): Promise<unknown[]> {
    const requests: Outgoing[] = [];
    for (const step of steps) {
      requests.push(await this.#requestOf(step));
    }
    const replies = order === null ? await this.#exchange(requests) : [];
    for (const at of order ?? []) {
      replies[at] = (await this.#exchange(requests.slice(at, at + 1)))[0] ?? [];
    }
    // The state in a reply is read after the change, and may already include the next request's.
    return replies.map((some) =>
      this.#comparable(some.map((reply) => ({ ...jsonOf(reply), state: null }))),
    );
  }

  /**
   * All streams with their consumers, as the API and `/jsz` report them, and the account's usage.
   */
  async finalState(): Promise<Recorded> {
    await this.#pause(this.#deployment.settleMillis * 20);
    const { streams: names } = await this.#ask("STREAM.NAMES");
    const streams: unknown[] = [];
    for (const name of (names as string[] | null) ?? []) {
      streams.push(await this.#streamState(name));
    }
    const replies = this.#comparable({ streams, jsz: await this.#jszStreams() });
    return { step: "final state", replies };
  }

  async #do(step: Step): Promise<unknown> {
    switch (step.kind) {
      case "publish": {
        const client = this.#nextClient();
        const replies = await this.#exchange(step.messages.map((one) => ({ client, ...one })));
        return replies.map((some) => some.map(jsonOf));
      }
      case "fetch":
        return this.#fetch(step.consumer, step.batch, step.acks);
      case "scale":
        return this.#scale(step.stream);
      default:
        return (await this.#exchange([await this.#requestOf(step)]))[0]?.map(jsonOf);
    }
  }

  async #requestOf(step: RequestStep): Promise<Outgoing> {
    if (step.kind === "request") {
      return this.#api(step.subject, step.body);
    }
    const own = { name: step.stream, num_replicas: this.#deployment.replicas };
    if (step.kind === "create") {
      return this.#api(`STREAM.CREATE.${step.stream}`, { ...step.config, ...own });
    }
    const { config } = await this.#ask(`STREAM.INFO.${step.stream}`);
    return this.#api(`STREAM.UPDATE.${step.stream}`, {
      ...(config as Json),
      ...step.patch,
      ...own,
    });
  }

  async #fetch(consumer: string, batch: number, acks: number): Promise<unknown> {
    if ("error" in (await this.#ask(`CONSUMER.INFO.${consumer}`))) {
      return "no such consumer";
    }
    const pull = this.#api(`CONSUMER.MSG.NEXT.${consumer}`, { batch, no_wait: true });
    const isComplete = (got: readonly Received[]): boolean =>
      got.length >= batch || got.some(isStatus);
    const [received = []] = await this.#exchange([pull], isComplete);
    const messages = received.filter((message) => !isStatus(message));
    for (const { reply } of messages.slice(0, acks)) {
      await this.#exchange([{ client: pull.client, subject: reply, body: "+ACK" }]);
    }
    // An acknowledgement subject ends with the timestamp and the number of pending messages.
    return messages.map(({ subject, body, reply }) => [
      subject,
      body,
      reply.split(".").toSpliced(-2, 1).join("."),
    ]);
  }

  async #scale(stream: string): Promise<null> {
    const { clients, replicas } = this.#deployment;
    this.#scaled.add(stream);
    const { config } = await this.#ask(`STREAM.INFO.${stream}`);
    for (const count of config === undefined || clients.length === 1
      ? []
      : [4 - replicas, replicas]) {
      const reply = await this.#ask(`STREAM.UPDATE.${stream}`, {
        ...(config as Json),
        num_replicas: count,
      });
      if ("error" in reply && count !== replicas) {
        // The account's storage limit does not allow more replicas.
        return null;
      }
      await this.#until(`${stream} has ${count} replicas`, async () => {
        const { cluster } = await this.#ask(`STREAM.INFO.${stream}`);
        const { leader, replicas: others = [] } = (cluster ?? {}) as {
          leader?: string;
          replicas?: Json[];
        };
        return (
          leader !== undefined &&
          others.length === count - 1 &&
          others.every((one) => one["current"])
        );
      });
    }
    await this.#until(`the surplus replicas of ${stream} are deleted`, async () => {
      const pages = await this.#deployment.jsz("accounts=true&streams=true");
      return pages.flatMap(streamsIn).filter(({ name }) => name === stream).length <= replicas;
    });
    // The last replica then leaves its Raft group, which no API reports, and takes no messages for
    // a moment.
    await this.#pause(clients.length === 1 ? 0 : demotionMillis);
    return null;
  }

  async #streamState(stream: string): Promise<unknown> {
    const details = { subjects_filter: ">", deleted_details: true };
    const info = await this.#ask(`STREAM.INFO.${stream}`, details);
    if ("error" in info) {
      return info;
    }
    return { info, consumers: await this.#ask(`CONSUMER.LIST.${stream}`) };
  }

  /**
   * The distinct reports of each stream and consumer. Replicas that disagree give more than one.
   * Only a consumer's leader reports `num_pending`, so that is summed over the servers.
   */
  async #jszStreams(): Promise<unknown> {
    const reports: Record<string, unknown[]> = {};
    const pending: Record<string, number> = {};
    const add = (name: string, report: Json): void => {
      const [known, next] = [reports[name] ?? [], this.#comparable(report)];
      reports[name] = known.some((one) => Bun.deepEquals(one, next)) ? known : [...known, next];
    };
    const query = "accounts=true&streams=true&consumers=true&config=true";
    const pages = await this.#deployment.jsz(query);
    for (const { consumer_detail: consumers = [], ...stream } of pages.flatMap(streamsIn)) {
      add(`${stream["name"]}`, stream);
      for (const { num_pending: count, ...consumer } of consumers as Json[]) {
        const name = `${stream["name"]}.${consumer["name"]}`;
        add(name, consumer);
        pending[name] = (pending[name] ?? 0) + Number(count);
      }
    }
    return { reports, pending };
  }

  /**
   * Scaling reopens a stream, which changes a consumer's stream positions as a restart does.
   * docs/compatibility.md lists this.
   */
  #comparable(value: unknown): unknown {
    // Monitoring responses are decoded as UTF-8, but the script has one character for each byte.
    const isReopened = (stream: string | undefined): boolean =>
      stream !== undefined &&
      (this.#deployment.reopensStreams ||
        this.#scaled.has(stream) ||
        this.#scaled.has(bytesAsLatin1(stream)));
    return JSON.parse(JSON.stringify(comparable(value)), (_, member) =>
      isReopened(member?.stream_name) ? withoutStreamPositions(member) : member,
    );
  }

  #api(subject: string, body: Json | null): Outgoing {
    const text = body === null ? "" : JSON.stringify(body);
    return { client: this.#nextClient(), subject: `$JS.API.${subject}`, body: text };
  }

  async #ask(subject: string, body: Json | null = null): Promise<Json> {
    const { client, ...request } = this.#api(subject, body);
    const reply = await client.request(request.subject, request.body, "", replyTimeoutMillis);
    return reply === null ? { error: "no reply" } : jsonOf(reply);
  }

  /** Sends all at once and returns every reply to each. */
  async #exchange(
    requests: readonly Outgoing[],
    isComplete = (got: readonly Received[]): boolean => got.length > 0,
  ): Promise<Received[][]> {
    const { timers, settleMillis } = this.#deployment;
    const { promise, resolve } = Promise.withResolvers<void>();
    using stack = new DisposableStack();
    const replies = requests.map((): Received[] => []);
    const inboxes = requests.map(({ client }, at) => {
      const inbox = `_INBOX.exchange.${++this.#requests}`;
      const receive = (message: Received): void => {
        replies[at]?.push(message);
        if (replies.every(isComplete)) {
          resolve();
        }
      };
      stack.use(client.subscribe(inbox, receive));
      return inbox;
    });
    for (const [at, { client, subject, body, headers }] of requests.entries()) {
      client.publish(subject, body, inboxes[at], headers);
    }
    stack.use(timers.after(replyTimeoutMillis, resolve));
    await promise;
    await this.#pause(settleMillis);
    return replies;
  }

  #nextClient(): SimulatedClient {
    const { clients } = this.#deployment;
    return clients[++this.#requests % clients.length] as SimulatedClient;
  }

  async #until(what: string, condition: () => Promise<boolean>): Promise<void> {
    for (let tries = 0; !(await condition()); tries++) {
      if (tries === 300) {
        throw new Error(`gave up waiting until ${what}`);
      }
      await this.#pause(50);
    }
  }

  #pause(millis: number): Promise<void> {
    return new Promise((resolve) => this.#deployment.timers.after(millis, resolve));
  }
}

function streamOf(step: Step): string | null {
  if (step.kind === "request" || step.kind === "fetch" || step.kind === "publish") {
    const subject =
      step.kind === "publish"
        ? step.messages[0]?.subject
        : step.kind === "fetch"
          ? step.consumer
          : step.subject;
    return subject?.split(".").find((token) => streamNames.includes(token)) ?? null;
  }
  return step.stream;
}

function streamsIn(jsz: Json): readonly Json[] {
  const accounts = (jsz["account_details"] ?? []) as Json[];
  return accounts.flatMap((account) => (account["stream_detail"] ?? []) as Json[]);
}

function jsonOf(message: Received): Json {
  return isStatus(message) ? { status: message.headers.trim() } : JSON.parse(message.body);
}

/**
 * A consumer's stream sequences may or may not have moved past removed messages. Its counts and
 * deliveries are still compared.
 */
export function withoutStreamPositions({ delivered, ack_floor: floor, ...consumer }: Json): Json {
  const counted = (position: unknown): unknown => (position as Json | undefined)?.["consumer_seq"];
  return { ...consumer, delivered: counted(delivered), ack_floor: counted(floor) };
}

/** Whether a time is set is compared, but not its value. */
function comparable(value: unknown): unknown {
  const text = JSON.stringify(value, (key, member) => {
    if (timeFields.has(key)) {
      return String(member).startsWith("0001-") ? "unset" : "set";
    }
    return clusterFields.has(key) || otherFields.has(key) ? undefined : member;
  });
  return JSON.parse(text);
}

/**
 * Describes the first step at which the transcripts differ, with the steps before it. Null if they
 * are equal.
 */
export function firstDifference(
  one: readonly Recorded[],
  other: readonly Recorded[],
): string | null {
  for (const [at, { step, replies }] of one.entries()) {
    const paths = differingPaths(replies, other[at]?.replies, "");
    if (paths.length > 0) {
      const history = one.slice(0, at).map((before) => JSON.stringify(before.step));
      return [...history, `step ${at}: ${JSON.stringify(step)}`, ...paths.slice(0, 8)].join("\n");
    }
  }
  return null;
}

export function differingPaths(one: unknown, other: unknown, path = ""): string[] {
  if (typeof one !== "object" || typeof other !== "object" || one === null || other === null) {
    return one === other ? [] : [`${path}: ${JSON.stringify(one)} != ${JSON.stringify(other)}`];
  }
  return [...new Set([...Object.keys(one), ...Object.keys(other)])].flatMap((key) =>
    differingPaths((one as Json)[key], (other as Json)[key], `${path}.${key}`),
  );
}
