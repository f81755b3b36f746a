// Sends JetStream API requests to one side of a migration, the origin or the target, and repeats
// those that meet an election.

import { type Result, refused } from "../base/result.ts";
import { Semaphore } from "../base/semaphore.ts";
import { ServerError } from "../base/server-error.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { type ApiFailure, type ApiReply, apiErrorCode, requestApi } from "../client/api-request.ts";
import {
  type ClientConnection,
  maxPending,
  noRespondersError,
  type Request,
} from "../client/client-connection.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { JetStreamClient, maxRetryMillis } from "../client/jetstream-client.ts";
import { extensionHeaders, extensionIn } from "../client/midge-extension.ts";
import { parseGoTime } from "../formats/go-time.ts";
import {
  Fields,
  type JsonObject,
  parseJsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import type { Interruption } from "./interruption.ts";

/** The timeout of the first attempt. Each further attempt waits this much longer. */
const timeoutMillis = 2000;
const maxPollMillis = 100;
/** Keeps the replies in transit below a server's default `max_pending`. */
const maxBytesInTransit: number = 32 * 1024 * 1024;

/**
 * nats-server removes an account's empty directory after deleting a stream, which can fail a
 * concurrent creation with this error.
 */
const storeCreationError = "error creating store for stream";
const maxCreationRetries = 5;

const interrupted = "interrupted";
/** Matches the requests that remove temporary assets, which are sent even after an interrupt. */
const cleanupRequest = /\.(?:STREAM|CONSUMER)\.DELETE\./;

export interface SideDeps extends Pick<Host, "timers" | "clock" | "random" | "compression"> {
  readonly interruption: Interruption;
  /** The token that stands for a name in subjects and headers. */
  hashOf(name: string): string;
}

export interface StreamInfo {
  readonly name: string;
  /** Integers beyond 2^53 are kept as raw JSON, so that they are sent back exactly. */
  readonly config: JsonObject;
  readonly messages: number;
  readonly bytes: number;
  readonly first: number;
  readonly last: number;
  readonly reply: Fields;
}

/** The time of the stream's first or last message; not positive if the server reports none. */
export function timeNanosOf({ reply }: StreamInfo, key: "first_ts" | "last_ts"): bigint {
  return parseGoTime(fieldsIn(reply, "state").string(key, "")) ?? 0n;
}

export function migrationError(message: string): ServerError {
  return new ServerError("migrate", message);
}

/** The methods reject with ServerError, unless they return an ApiReply. */
export class Side {
  readonly deps: SideDeps;
  readonly role: "origin" | "target";
  readonly client: ClientConnection;
  readonly prefix: string;
  /** The host and port of the connected server. */
  readonly address: string;
  /**
   * Whether a copy on this side keeps creation times, source positions and the state of consumers.
   * Set by `detectFeatures`.
   */
  keepsState = false;
  readonly #jetStream: JetStreamClient;
  /** The callers' concurrency bounds the number of requests that wait for a slot. */
  readonly #slots: Semaphore;
  #stopReason: string | null = null;

  constructor(
    deps: SideDeps,
    role: Side["role"],
    { client, prefix, address }: Pick<Side, "client" | "prefix" | "address">,
  ) {
    this.deps = deps;
    this.role = role;
    this.client = client;
    this.prefix = prefix;
    this.address = address;
    this.#slots = new Semaphore(
      Math.min(maxPending, Math.max(4, Math.floor(maxBytesInTransit / client.maxPayload))),
    );
    this.#jetStream = new JetStreamClient({
      send: (request) => this.send(request),
      prefix,
      timeoutMillis,
      // The requests that reopen a side after a failure need their own attempts.
      retries: { host: deps, onSilence: "repeat", isPerRequest: true },
    });
  }

  get version(): string {
    return String(this.client.serverInfo["version"]);
  }

  get isNatsServer(): boolean {
    return String(this.client.serverInfo["go"]).startsWith("go");
  }

  /** Whether the server has the API of nats-server 2.`minor`. */
  isAtLeast(minor: number): boolean {
    const [major = 0, own = 0] = this.version.split(".").map(Number);
    return major > 2 || (major === 2 && own >= minor);
  }

  async detectFeatures(): Promise<void> {
    const { keeps_state: keepsState } = await this.extension("INFO");
    this.keepsState = keepsState === true;
  }

  /**
   * The fields that Midge adds for a migration to the reply to this request. Empty for other
   * servers.
   */
  async extension(name: string): Promise<JsonObject> {
    const reply = await this.attempt(name, null, extensionHeaders);
    return extensionIn(this.#valueOf(name, reply)) ?? {};
  }

  sleep(millis: number): Promise<void> {
    return new Promise((resolve) => this.deps.timers.after(millis, resolve));
  }

  /** Checks at growing intervals. Returns false if the condition was not met in time. */
  async waitFor(maxMillis: number, condition: () => Promise<boolean>): Promise<boolean> {
    const start = this.deps.clock.monotonicMillis();
    while (!(await condition())) {
      const elapsed = this.deps.clock.monotonicMillis() - start;
      if (this.deps.interruption.isStopping) {
        throw migrationError(interrupted);
      }
      if (elapsed > maxMillis || this.client.isClosed) {
        return false;
      }
      await this.sleep(Math.min(maxPollMillis, 5 + Math.floor(elapsed / 4)));
    }
    return true;
  }

  /** Makes every further request fail with this reason. */
  stop(reason: string): void {
    this.#stopReason = reason;
  }

  /** Sends one request to any subject. An empty reply counts as an empty object. */
  send(request: Request): Promise<ApiReply> {
    return this.#slots.run<ApiReply>(() => {
      const isInterrupted =
        this.deps.interruption.isStopping && !cleanupRequest.test(request.subject);
      const reason = isInterrupted ? interrupted : this.#stopReason;
      return reason !== null
        ? refused({ code: null, description: reason })
        : requestApi(this.client, request, (text) =>
            text.includes('"config":') && !text.includes('"deleted":[')
              ? parseRelayedObject(text)
              : parseJsonObject(text || "{}"),
          );
    });
  }

  /** The request must be idempotent. */
  attempt(name: string, body: JsonObject | null = null, headers?: Uint8Array): Promise<ApiReply> {
    let creationRetries = 0;
    const isTemporary = ({ code, description }: ApiFailure): boolean =>
      code === apiErrorCode.restoredNameInUse ||
      // On nats-server, only a consumer's leader subscribes to its reset subject.
      (description === noRespondersError && name.startsWith("CONSUMER.RESET.")) ||
      (description === storeCreationError && creationRetries++ < maxCreationRetries);
    return this.#jetStream.request(name, body, { headers, isTemporary });
  }

  /** The reply has no fields after an error with the code `tolerated`. */
  async api(
    name: string,
    body: JsonObject | null = null,
    tolerated = 0,
    headers?: Uint8Array,
  ): Promise<Fields> {
    const reply = await this.attempt(name, body, headers);
    if (!reply.ok && reply.refusal.code !== tolerated) {
      throw this.failure(name, reply.refusal);
    }
    return new Fields(reply.ok ? reply.value : {});
  }

  /**
   * The first matching message from the sequence `seq` on, also in a stream that has moved. It has
   * no fields if there is none.
   */
  async nextMessage(stream: string, seq: number, filter: string): Promise<Fields> {
    const name = `STREAM.MSG.GET.${stream}`;
    const reply = await this.attempt(name, { seq, next_by_subj: filter }, extensionHeaders);
    if (!reply.ok && reply.refusal.code !== apiErrorCode.noMessage) {
      throw this.failure(name, reply.refusal);
    }
    return fieldsIn(new Fields(reply.ok ? reply.value : {}), "message");
  }

  failure(request: string, { description }: ApiFailure): ServerError {
    return migrationError(`${request} failed at the ${this.role}: ${description}`);
  }

  /** Asks the stream's leader, because a replica that responds during an election may lag. */
  async stream(name: string, request: JsonObject | null = null): Promise<StreamInfo> {
    let reply = new Fields({});
    const isLed = await this.waitFor(maxRetryMillis, async () => {
      reply = await this.api(`STREAM.INFO.${name}`, request);
      const cluster = fieldsIn(reply, "cluster");
      return cluster.string("leader", "") !== "" || cluster.array("replicas").length === 0;
    });
    if (!isLed) {
      throw migrationError(`stream ${name} has no leader at the ${this.role}`);
    }
    const state = fieldsIn(reply, "state");
    const [messages = 0, bytes = 0, first = 0, last = 0] = [
      "messages",
      "bytes",
      "first_seq",
      "last_seq",
    ].map((key) => state.number(key, 0));
    if (state.problem !== null) {
      throw migrationError(`stream ${name} has sequences above 2^53, so it cannot move`);
    }
    return { name, config: reply.object("config") ?? {}, messages, bytes, first, last, reply };
  }

  async update(config: JsonObject): Promise<void> {
    await this.api(`STREAM.UPDATE.${config["name"]}`, config);
  }

  async deleteStream(name: string): Promise<void> {
    await this.api(`STREAM.DELETE.${name}`, null, apiErrorCode.noStream);
  }

  /** With `subject`, lists only the streams whose subjects overlap it. */
  async streamNames(subject?: string): Promise<readonly string[]> {
    return this.#valueOf("STREAM.NAMES", await this.#jetStream.streamNames(subject));
  }

  /** A list omits the consumers that have no leader, so each is requested by name. */
  async consumers(stream: string): Promise<readonly Fields[]> {
    const listed = await this.#jetStream.consumerNames(stream);
    const names = this.#valueOf(`CONSUMER.NAMES.${stream}`, listed);
    const found = await eachConcurrently(names, maxPending, (name) =>
      this.api(`CONSUMER.INFO.${stream}.${name}`, null, apiErrorCode.noConsumer, extensionHeaders),
    );
    return found.filter((info) => info.has("config"));
  }

  #valueOf<Value>(request: string, reply: Result<Value, ApiFailure>): Value {
    if (!reply.ok) {
      throw this.failure(request, reply.refusal);
    }
    return reply.value;
  }
}
