// Describes the live stream into which `backup replay` publishes: the receivers of its messages,
// and which of its settings would lose or redirect them.

import { accepted } from "../base/result.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { apiErrorCode } from "../client/api-request.ts";
import { maxSubjectLength, protocolWord } from "../client/client-connection.ts";
import { readPagedList } from "../client/paged-list.ts";
import { isServerSubject } from "../client/republish.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { matches } from "../subjects/overlap.ts";
import { SubjectTransform } from "../subjects/transform.ts";
import { type BackupApi, RequestError } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { originsIn } from "./stream-order.ts";

/** The most that a message adds to a stream's size, apart from its subject, headers and payload. */
const maxRecordOverheadBytes = 34;
const maxHeaderBytes = 65_535;
const maxCheckedSubjects = 10_000;

export interface Receivers {
  readonly consumers: readonly string[];
  /** The mirrors and sourcing streams in the same account. */
  readonly streams: readonly string[];
  /** The destination of the stream's `republish`, or null. */
  readonly republish: string | null;
}

/** The filters by consumer name. A consumer without a leader has null, since they are unknown. */
type ConsumerFilters = ReadonlyMap<string, readonly string[] | null>;

/** Returns why the messages of this kind of stream cannot be replayed, or null. */
export function kindRefusal(name: string, config: JsonObject): string | null {
  if (name.startsWith("KV_")) {
    return `${name} is a key-value bucket, where an old value would replace a newer one: use backup rollback`;
  }
  if (name.startsWith("OBJ_")) {
    return `${name} is an object store: restore a copy with --as, and get the objects from it`;
  }
  return config["allow_msg_counter"] === true
    ? `${name} has counters, which would count each increment again`
    : null;
}

function settingsRefusal(name: string, config: Fields): string | null {
  const refusals = [
    config.has("mirror") && `${name} is a mirror: replay into its origin`,
    config.number("max_msgs_per_subject", -1) > 0 &&
      `${name} has max_msgs_per_subject, so an old message would replace a newer one`,
    config.boolean("sealed", false) && `${name} is sealed`,
    config.boolean("no_ack", false) && `${name} has no_ack, so it would confirm no message`,
  ];
  return refusals.find((refusal) => refusal !== false) ?? null;
}

/** Rejects with ServerError, also if the stream is unsuitable for any replay. */
export async function readTarget(api: BackupApi, name: string): Promise<ReplayTarget> {
  const reply = await api
    .retrying(() => api.request(`STREAM.INFO.${name}`, {}))
    .catch((failure: unknown) => {
      throw failure instanceof RequestError && failure.apiCode === apiErrorCode.noStream
        ? backupError(`stream ${name} does not exist: use backup restore`)
        : failure;
    });
  const info = new Fields(reply);
  const refusal =
    kindRefusal(name, info.object("config") ?? {}) ??
    settingsRefusal(name, fieldsIn(info, "config"));
  if (refusal !== null) {
    throw backupError(refusal);
  }
  const copies = (await api.listStreams())
    .filter((stream) => originsIn(stream.info.object("config") ?? {}).includes(name))
    .map((stream) => stream.name);
  return new ReplayTarget(name, info, await api.retrying(() => listConsumers(api, name)), copies);
}

async function listConsumers(api: BackupApi, stream: string): Promise<ConsumerFilters> {
  type Entry = readonly [string, readonly string[] | null];
  const entriesOf = (page: Fields): readonly Entry[] => [
    ...page.array("consumers").map((value): Entry => {
      const info = new Fields(isJsonObject(value) ? value : {});
      const config = fieldsIn(info, "config");
      const filters = config.strings("filter_subjects");
      const only = config.string("filter_subject", "") || ">";
      return [info.string("name", ""), filters.length > 0 ? filters : [only]];
    }),
    ...page.strings("missing").map((name): Entry => [name, null]),
  ];
  const list = await readPagedList(
    async (offset) =>
      accepted(new Fields(await api.request(`CONSUMER.LIST.${stream}`, { offset }))),
    (page) => entriesOf(page).map((entry) => [entry[0], entry] as const),
  );
  if (!list.ok) {
    throw api.failure(list.refusal, true);
  }
  return new Map(list.value);
}

/** Collects the planned copies, and throws ServerError if the stream would not keep one of them. */
export class ReplayTarget {
  readonly name: string;
  readonly created: string;
  readonly config: JsonObject;
  /** A work queue or interest stream removes the messages that its consumers have acknowledged. */
  readonly removesFinished: boolean;
  readonly #state: Fields;
  readonly #settings: Fields;
  readonly #transform: SubjectTransform | null;
  readonly #consumers: ConsumerFilters;
  readonly #copies: readonly string[];
  readonly #reached: Set<string> = new Set();
  readonly #checkedSubjects: Set<string> = new Set();
  readonly #newSubjects: Set<string> = new Set();
  #messages = 0;
  #bytes = 0;
  #largestBytes = 0;

  constructor(name: string, info: Fields, consumers: ConsumerFilters, copies: readonly string[]) {
    this.name = name;
    this.created = info.string("created", "");
    this.config = info.object("config") ?? {};
    this.removesFinished = this.config["retention"] !== "limits";
    this.#state = fieldsIn(info, "state");
    this.#settings = new Fields(this.config);
    const rule = fieldsIn(this.#settings, "subject_transform");
    const parsed = SubjectTransform.parse(rule.string("src", ""), rule.string("dest", ""));
    this.#transform = parsed.ok ? parsed.value : null;
    this.#consumers = consumers;
    this.#copies = copies;
  }

  get receivers(): Receivers {
    return {
      consumers: [...this.#reached].sort(),
      streams: this.#copies,
      republish: fieldsIn(this.#settings, "republish").string("dest", null),
    };
  }

  plan(subject: string, subjectBytes: number, headerBytes: number, payloadBytes: number): void {
    if (!this.#checkedSubjects.has(subject)) {
      this.#checkSubject(subject);
      this.#newSubjects.add(subject);
      if (this.#checkedSubjects.size < maxCheckedSubjects) {
        this.#checkedSubjects.add(subject);
      }
    }
    if (headerBytes > maxHeaderBytes) {
      throw backupError(`the headers of a message on ${subject} would exceed 64 KiB`);
    }
    this.#messages++;
    this.#bytes += maxRecordOverheadBytes + subjectBytes + headerBytes + payloadBytes;
    this.#largestBytes = Math.max(this.#largestBytes, headerBytes + payloadBytes);
  }

  /** Returns the subjects that `plan` has checked since the last call. */
  takeNewSubjects(): readonly string[] {
    const subjects = [...this.#newSubjects];
    this.#newSubjects.clear();
    return subjects;
  }

  /** Call it after the last `plan`. */
  checkLimits(maxPayload: number): void {
    const needs = {
      max_msgs: this.#state.number("messages", 0) + this.#messages,
      max_bytes: this.#state.number("bytes", 0) + this.#bytes,
      max_msg_size: this.#largestBytes,
    };
    for (const [key, needed] of this.#messages > 0 ? Object.entries(needs) : []) {
      const limit = this.#settings.number(key, -1);
      if (limit > 0 && needed > limit) {
        throw backupError(
          `${key} of stream ${this.name} is ${limit}, so messages would be lost: raise it to at least ${needed}, or select fewer with --subject`,
        );
      }
    }
    if (this.#largestBytes > maxPayload) {
      throw backupError(
        `a message and its new headers exceed the server's max_payload: raise it to at least ${this.#largestBytes}`,
      );
    }
  }

  #checkSubject(subject: string): void {
    const { name } = this;
    const isMatch = (filter: string): boolean => matches(filter, subject);
    if (!protocolWord.test(subject) || subject.length > maxSubjectLength) {
      throw backupError(`a client cannot publish on the stored subject ${subject}`);
    }
    if (isServerSubject(subject)) {
      throw backupError(`the subject ${subject} is reserved for the server`);
    }
    if ((this.#transform?.apply(subject) ?? subject) !== subject) {
      throw backupError(
        `the subject transform of stream ${name} would change the stored subject ${subject} again`,
      );
    }
    if (!this.#settings.strings("subjects").some(isMatch)) {
      const cause = this.#transform === null ? "" : ", which its transform may have produced";
      throw backupError(
        `stream ${name} does not capture the stored subject ${subject}${cause}: add it to the stream's subjects, or select others with --subject`,
      );
    }
    let isWanted = false;
    for (const [consumer, filters] of this.#consumers) {
      if (filters?.some(isMatch) ?? true) {
        this.#reached.add(consumer);
        isWanted ||= filters !== null;
      }
    }
    if (!isWanted && this.config["retention"] === "interest") {
      throw backupError(
        `interest stream ${name} would drop the messages on ${subject}: create their consumer first`,
      );
    }
  }
}
