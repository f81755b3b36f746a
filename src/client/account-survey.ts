// Reads the streams, messages and consumers of one account from nats-server or Midge, in a form
// that does not depend on the server's version. It only sends info and get requests: a consumer
// would remove messages from work queues and interest streams.

import { utf8Text } from "../base/bytes.ts";
import type { Result } from "../base/result.ts";
import { ServerError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import { parseGoDuration, parseGoTime } from "../formats/go-time.ts";
import { Fields, isJsonObject, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import { headerValue } from "../protocol/headers.ts";
import { type ApiFailure, apiErrorCode, requestApi } from "./api-request.ts";
import type { ClientConnection } from "./client-connection.ts";
import { JetStreamClient } from "./jetstream-client.ts";
import { extensionHeaders } from "./midge-extension.ts";

const timeoutMillis = 5000;
/** Servers answer a request to all of them within this time. */
const gatherMillis = 2000;
const maxConcurrentReads = 16;
/** Keeps the replies in transit well below a server's default `max_pending`. */
const maxBytesInTransit: number = 16 * 1024 * 1024;
/** Each concurrent reader covers this many consecutive sequences at a time. */
const sequencesPerReader = 64;
const digestBytes = 9;
const maxSettingDepth = 8;

/** Values in JSON, by name. Those that are unset or empty are left out. */
export type Values = Readonly<Record<string, string>>;

export interface SurveyedStream {
  readonly name: string;
  readonly values: Values;
  readonly isInMemory: boolean;
  readonly messages: number;
  readonly lastSequence: number;
  /** The servers that have a replica and are online, and those of them that are not current. */
  readonly servers: readonly string[];
  readonly lagging: readonly string[];
}

export interface SurveyedConsumer {
  readonly name: string;
  readonly values: Values;
  /** The server deletes it when its clients are away. */
  readonly isTemporary: boolean;
  readonly isInMemory: boolean;
}

/**
 * The digest covers the subject, time, headers and payload. `expiresMillis` is 0 if the message
 * does not expire.
 */
export type SurveyedMessage = readonly [sequence: number, digest: string, expiresMillis: number];

export interface SurveyedCluster {
  /** The meta group's members; empty for a standalone server. */
  readonly servers: readonly { name: string; peer: string; isOnline: boolean }[];
  readonly accountsWithStreams: readonly string[];
}

export type SurveyDeps = Pick<Host, "clock" | "timers" | "crypto">;

/** The methods reject with ServerError. */
export class AccountSurvey {
  readonly #deps: SurveyDeps;
  readonly #client: ClientConnection;
  readonly #prefix: string;
  readonly #jetStream: JetStreamClient;

  /** `prefix` is the JetStream API prefix. */
  constructor(deps: SurveyDeps, client: ClientConnection, prefix: string) {
    this.#deps = deps;
    this.#client = client;
    this.#prefix = prefix;
    this.#jetStream = new JetStreamClient({
      send: (request) => requestApi(client, request),
      prefix,
      timeoutMillis,
      retries: { host: deps, onSilence: "repeat" },
    });
  }

  /** For servers that do not name the account at login. Returns "" before nats-server 2.10. */
  async accountName(): Promise<string> {
    const [reply] = await this.#system("$SYS.REQ.USER.INFO", {}, false);
    return reply === undefined ? "" : fieldsIn(reply, "data").string("account", "");
  }

  /** Returns null unless this is the system account. */
  async cluster(): Promise<SurveyedCluster | null> {
    const request = { accounts: true, streams: true, limit: 1_000_000 };
    const replies = await this.#system("$SYS.REQ.SERVER.PING.JSZ", request, true);
    const accounts = replies
      .flatMap((reply) => objectsIn(fieldsIn(reply, "data"), "account_details"))
      .filter((account) => account.array("stream_detail").length > 0)
      .map((account) => account.string("id", ""));
    // Only the meta leader knows the state of every member.
    const servers = replies.flatMap((reply) => {
      const meta = fieldsIn(fieldsIn(reply, "data"), "meta_cluster");
      const isLeader = meta.string("leader", "") === fieldsIn(reply, "server").string("name", "");
      return isLeader ? membersOf(meta) : [];
    });
    return replies.length === 0 ? null : { servers, accountsWithStreams: [...new Set(accounts)] };
  }

  /**
   * The account's streams, and the JetStream domain that has them. Returns null if the account has
   * no JetStream.
   */
  async streamNames(): Promise<{ streams: readonly string[]; domain: string } | null> {
    const tolerated = apiErrorCode.notEnabled;
    // nats-server does not respond in the system account if a leaf node extends its JetStream.
    const first = await this.#jetStream.requestOnce("INFO");
    if (!first.ok && (first.refusal.code === tolerated || (await this.cluster()) !== null)) {
      return null;
    }
    const info = first.ok ? new Fields(first.value) : await this.#api("INFO", null, tolerated);
    return info.has("error")
      ? null
      : {
          streams: this.#valueOf("STREAM.NAMES", await this.#jetStream.streamNames()),
          domain: info.string("domain", ""),
        };
  }

  async consumerNames(stream: string): Promise<readonly string[]> {
    return this.#valueOf(`CONSUMER.NAMES.${stream}`, await this.#jetStream.consumerNames(stream));
  }

  async stream(name: string): Promise<SurveyedStream> {
    const info = await this.#api(`STREAM.INFO.${name}`, null);
    const state = fieldsIn(info, "state");
    const members = membersOf(fieldsIn(info, "cluster")).filter(({ isOnline }) => isOnline);
    return {
      name,
      values: valuesOf({ config: info.object("config"), created: info.string("created", "") }),
      isInMemory: fieldsIn(info, "config").string("storage", "") === "memory",
      messages: state.number("messages", 0),
      lastSequence: state.number("last_seq", 0),
      servers: members.map((one) => one.name).sort(),
      lagging: members.filter(({ isCurrent }) => !isCurrent).map((one) => one.name),
    };
  }

  /** Returns null if the consumer was deleted since it was listed. */
  async consumer(stream: string, name: string): Promise<SurveyedConsumer | null> {
    const info = await this.#api(`CONSUMER.INFO.${stream}.${name}`, null, apiErrorCode.noConsumer);
    const config = fieldsIn(info, "config");
    if (info.has("error")) {
      return null;
    }
    // Servers differ in how far they move a position over deleted messages, so the message after it
    // is compared instead.
    const [delivered, floor] = [fieldsIn(info, "delivered"), fieldsIn(info, "ack_floor")];
    const filters = [config.string("filter_subject", ""), ...config.strings("filter_subjects")];
    const next = await this.#firstAfter(stream, delivered, filters);
    const hasPending = info.number("num_ack_pending", 0) > 0;
    const oldest = hasPending ? await this.#firstAfter(stream, floor, filters) : next;
    // nats-server may still count deleted messages as unacknowledged.
    const unacknowledged = oldest < next && {
      first_sequence: oldest,
      count: info.number("num_ack_pending", 0),
      redelivered: info.number("num_redelivered", 0),
    };
    const values = valuesOf({
      config: info.object("config"),
      deliveries: delivered.number("consumer_seq", 0),
      undelivered: {
        first_sequence: Number.isFinite(next) && next,
        count: info.number("num_pending", 0),
      },
      unacknowledged,
    });
    const isTemporary = config.string("durable_name", "") === "";
    return { name, values, isTemporary, isInMemory: config.boolean("mem_storage", false) };
  }

  /**
   * The sequence of the first message after a consumer's position that matches one of its filters,
   * or else infinity.
   */
  async #firstAfter(stream: string, position: Fields, filters: readonly string[]): Promise<number> {
    const given = filters.filter((filter) => filter !== "");
    let first = Number.POSITIVE_INFINITY;
    for (const filter of given.length === 0 ? [">"] : given) {
      const message = await this.#get(stream, position.number("stream_seq", 0) + 1, filter);
      first = Math.min(first, message.number("seq", first));
    }
    return first;
  }

  /** The first matching message from this sequence on. It has no fields if there is none. */
  async #get(stream: string, seq: number, filter: string): Promise<Fields> {
    const request = { seq, next_by_subj: filter };
    const reply = await this.#api(`STREAM.MSG.GET.${stream}`, request, apiErrorCode.noMessage);
    return fieldsIn(reply, "message");
  }

  /**
   * Yields the messages up to the stream's last sequence in order, in batches of a bounded size.
   */
  async *messages(stream: SurveyedStream): AsyncGenerator<readonly SurveyedMessage[], void> {
    const fitting = Math.floor(maxBytesInTransit / this.#client.maxPayload) || 1;
    const readers = Math.min(maxConcurrentReads, fitting);
    const end = stream.lastSequence + 1;
    for (let from = 1; from < end;) {
      const starts = Array.from({ length: readers }, (_, at) => from + at * sequencesPerReader);
      const ranges = await Promise.all(
        starts
          .filter((start) => start < end)
          .map((start) => this.#range(stream, start, Math.min(start + sequencesPerReader, end))),
      );
      yield ranges.flatMap(({ found }) => found);
      from = ranges.at(-1)?.next ?? end;
    }
  }

  /** There is no further message before the sequence `next`. */
  async #range(
    stream: SurveyedStream,
    start: number,
    end: number,
  ): Promise<{ found: SurveyedMessage[]; next: number }> {
    const found: SurveyedMessage[] = [];
    for (let seq = start; seq < end;) {
      const message = await this.#get(stream.name, seq, ">");
      const sequence = message.number("seq", Number.POSITIVE_INFINITY);
      if (sequence < seq) {
        throw new ServerError(
          "verify",
          `stream ${stream.name}: the server returned an earlier message`,
        );
      }
      if (sequence >= end) {
        return { found, next: sequence };
      }
      const content = ["subject", "time", "hdrs", "data"].map((name) => message.string(name, ""));
      const digest = this.#deps.crypto.sha256(utf8Bytes(content.join(" ")));
      found.push([sequence, digest.subarray(0, digestBytes).toBase64(), expiryOf(stream, message)]);
      seq = sequence + 1;
    }
    return { found, next: end };
  }

  /** An error with the code `tolerated` is returned like any reply. */
  async #api(name: string, body: JsonObject | null, tolerated = 0): Promise<Fields> {
    // The origin of a migration serves its messages only with these headers.
    const headers = name.startsWith("STREAM.MSG.GET.") ? extensionHeaders : undefined;
    const reply = await this.#jetStream.request(name, body, { headers });
    const isTolerated = !reply.ok && reply.refusal.code === tolerated;
    return new Fields(isTolerated ? { error: reply.refusal } : this.#valueOf(name, reply));
  }

  #valueOf<Value>(name: string, reply: Result<Value, ApiFailure>): Value {
    if (!reply.ok) {
      throw new ServerError("verify", `${this.#prefix}.${name}: ${reply.refusal.description}`);
    }
    return reply.value;
  }

  /** Returns no replies if the account may not make the request. */
  async #system(subject: string, body: JsonObject, isForAll: boolean): Promise<readonly Fields[]> {
    const payload = utf8Bytes(JSON.stringify(body));
    const request = { subject, payload, isForAll, timeoutMillis: gatherMillis };
    const outcome = await this.#client.request(request);
    return (outcome.ok ? outcome.value : []).flatMap((answer) => {
      const parsed = parseJsonObject(utf8Text(answer.payload));
      return parsed.ok ? new Fields(parsed.value) : [];
    });
  }
}

export function fieldsIn(parent: Fields, name: string): Fields {
  return new Fields(parent.object(name) ?? {});
}

function objectsIn(parent: Fields, name: string): readonly Fields[] {
  return parent.array(name).flatMap((one) => (isJsonObject(one) ? new Fields(one) : []));
}

function membersOf(
  group: Fields,
): { name: string; peer: string; isOnline: boolean; isCurrent: boolean }[] {
  const leader = group.string("leader", "");
  const followers = objectsIn(group, "replicas").map((one) => ({
    name: one.string("name", ""),
    peer: one.string("peer", ""),
    isOnline: !one.boolean("offline", false),
    isCurrent: one.boolean("current", false),
  }));
  const peer = group.string("peer", "");
  // A standalone nats-server names itself as the leader, without a cluster name.
  return leader === "" || group.string("name", "") === ""
    ? followers
    : [{ name: leader, peer, isOnline: true, isCurrent: true }, ...followers];
}

/** Versions differ in which unset values they report, and in the metadata that they add. */
function valuesOf(json: JsonObject): Values {
  const values: [string, string][] = [];
  const add = (path: string, value: unknown, depth: number): void => {
    if (typeof value === "object" && value !== null && depth < maxSettingDepth) {
      for (const [key, inner] of Object.entries(value)) {
        add(path === "" ? key : `${path}.${key}`, inner, depth + 1);
      }
    } else if (value && !path.startsWith("config.metadata._nats.")) {
      values.push([path, JSON.stringify(value)]);
    }
  };
  add("", json, 0);
  return Object.fromEntries(
    values.filter(([path, value]) => path !== "config.compression" || value !== '"none"'),
  );
}

function expiryOf({ values }: SurveyedStream, message: Fields): number {
  const ttl = "config.allow_msg_ttl" in values ? ttlOf(message.string("hdrs", "")) : "";
  const ownNanos = /^\d+$/.test(ttl) ? Number(ttl) * 1e9 : Number(parseGoDuration(ttl) ?? 0);
  const lifeNanos = Math.min(
    ownNanos || Number.POSITIVE_INFINITY,
    Number(values["config.max_age"]) || Number.POSITIVE_INFINITY,
  );
  if (ttl.toLowerCase() === "never" || !Number.isFinite(lifeNanos)) {
    return 0;
  }
  const storedNanos = Number(parseGoTime(message.string("time", "")) ?? 0);
  return Math.floor((storedNanos + lifeNanos) / nanosPerMilli);
}

function ttlOf(headers: string): string {
  try {
    return headerValue(Uint8Array.fromBase64(headers), "Nats-TTL") ?? "";
  } catch {
    return "";
  }
}
