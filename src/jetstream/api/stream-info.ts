// Builds the stream info of API replies: the stream's configuration, its state and the progress of
// its mirror and sources.

import type { Gradual } from "../../base/gradual.ts";
import { exactInteger } from "../../formats/exact-json.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goTime, goTimeOfMicros, zeroTime } from "../../formats/go-time.ts";
import { EncodedJson, GradualValue } from "../../formats/gradual-json.ts";
import { JsonCounts } from "../../formats/json-counts.ts";
import { SubjectBytes, WalkPosition } from "../../subjects/subject-walk.ts";
import { apiErrors } from "../api-error.ts";
import { type Metadata, reportedMetadata, withoutReplyKeys } from "../asset-level.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import {
  externalJson,
  type StreamDescription,
  streamConfigJson,
  transformsJson,
} from "../stream/config/stream-config-json.ts";
import { ignoredTierReason } from "../stream/config/tier-config.ts";
import { streamIdentity } from "../stream/source/source-header.ts";
import type { SourceStatus } from "../stream/source/source-reader.ts";
import { tierStatusJson, tierStatusMetadata } from "../tier/upload/tier-status.ts";
import { type ApiCall, errorJson } from "./api-call.ts";
import type { ApiContext, ApiStream } from "./api-context.ts";

/** The most subjects in one reply. */
export const maxSubjectDetails = 100_000;
/**
 * The number of nodes of the subject tree that one step visits, which takes about a millisecond.
 */
const subjectBatchSize = 1000;
/** The most deleted sequences in one reply. Listing more would take too much memory. */
const maxDeletedDetails = 1_000_000;
const deletedBatchSize = 2000;

export interface StreamInfoRequest {
  /** Lists and replies to a create request omit some fields of the full info. */
  readonly form: "create" | "update" | "info" | "list";
  readonly hasDeletedDetails?: boolean;
  readonly subjects?: EncodedJson | undefined;
  /** Alternates in these clusters are listed first, in this order. */
  readonly nearClusters?: readonly string[];
}

/**
 * An update replaces a configuration instead of changing it, so a cached value is never out of
 * date.
 */
const listedConfigs: WeakMap<StreamConfig, object> = new WeakMap();
const reportedConfigs: WeakMap<StreamConfig, { version: string; json: object }> = new WeakMap();

/** The `config` block for lists, which monitoring tools poll. */
export function listedConfigJson(config: StreamConfig): object {
  return listedConfigs.getOrInsertComputed(config, streamConfigJson);
}

/** The `config` block for replies about one stream. `status` is added to its metadata. */
function reportedConfigJson(context: ApiContext, config: StreamConfig, status?: Metadata): object {
  const { version } = context;
  const known = status === undefined ? reportedConfigs.get(config) : undefined;
  if (known?.version === version) {
    return known.json;
  }
  const metadata = reportedMetadata(withoutReplyKeys(config.metadata ?? {}), context);
  const json = streamConfigJson({ ...config, metadata: { ...metadata, ...status } });
  if (status === undefined) {
    reportedConfigs.set(config, { version, json });
  }
  return json;
}

export function streamInfoJson(
  context: ApiContext,
  stream: ApiStream,
  wanted: StreamInfoRequest,
): Readonly<Record<string, unknown>> {
  const { access } = stream;
  const { config } = access;
  const { form } = wanted;
  const mirror = stream.mirrorStatus();
  const tier = form === "info" ? tieredStorageJson(access) : undefined;
  const status =
    tier && context.settings.options.hasStatusInMetadata ? tierStatusMetadata(tier) : undefined;
  return {
    config:
      form === "list" ? listedConfigJson(config) : reportedConfigJson(context, config, status),
    created: goTime(access.createdNanos),
    state: stateJson(stream, wanted),
    domain: form === "create" ? undefined : omitEmpty(context.settings.domain),
    cluster:
      context.cluster?.status.clusterInfo(access.account, access.name) ??
      (form === "info" ? { leader: context.serverName } : undefined),
    mirror: mirror === null ? undefined : sourceStatusJson(mirror),
    sources: omitEmpty(stream.sourceStatus().map(sourceStatusJson)),
    alternates:
      form === "info" || form === "list"
        ? alternatesJson(context, access, wanted.nearClusters)
        : undefined,
    ts: goTime(context.clock.wallNanos()),
    tiered_storage: tier,
  };
}

/** The info of a stream whose leader cannot reply. Client libraries require a `state`. */
export function unavailableStreamJson(
  context: ApiContext,
  { config, createdNanos }: StreamDescription,
): object {
  return {
    config: reportedConfigJson(context, config),
    created: goTime(createdNanos),
    state: {},
    ts: goTime(context.clock.wallNanos()),
  };
}

function tieredStorageJson({ config, tiering }: ApiStream["access"]): object | undefined {
  const ignored = ignoredTierReason(config) ?? undefined;
  return tiering || ignored
    ? { ...(tiering && tierStatusJson(tiering.status)), ignored }
    : undefined;
}

/** The stream and its mirrors; undefined when it has none. */
function alternatesJson(
  { catalog, settings: { domain } }: ApiContext,
  { account, name }: ApiStream["access"],
  near: readonly string[] = [],
): readonly object[] | undefined {
  const all = catalog.alternates(account, name);
  if (all.length < 2) {
    return undefined;
  }
  const farthestFirst = [...near].reverse();
  const nearness = (one: { readonly cluster: string }): number =>
    farthestFirst.indexOf(one.cluster);
  return all
    .toSorted((one, other) => nearness(other) - nearness(one))
    .map((one) => ({ name: one.name, domain: omitEmpty(domain), cluster: one.cluster }));
}

export function identityOf({ context }: ApiCall, stream: ApiStream): string {
  return streamIdentity(stream.access.createdNanos, (name) => context.hashOf(name));
}

/**
 * As in nats-server, it is 0 until the first message, purge or restore, unless the configuration
 * sets it.
 */
export function firstSequenceOf({ store, config, reportedState }: ApiStream["access"]): number {
  const { firstSequence, lastSequence } = reportedState ?? store.state;
  return lastSequence > 0 || config.firstSequence === 1 || store.wasPurged ? firstSequence : 0;
}

/** The `state` block of a stream's info. Backups contain it too. */
export function stateJson(stream: ApiStream, wanted: Omit<StreamInfoRequest, "form"> = {}): object {
  const { store, reportedState: state = store.state } = stream.access;
  const { lost } = store;
  return {
    messages: state.messages,
    bytes: state.bytes,
    first_seq: firstSequenceOf(stream.access),
    first_ts: timeOf(state.firstTimeMicros, state.firstRestNanos),
    last_seq: state.lastSequence,
    last_ts: timeOf(state.lastTimeMicros, state.lastRestNanos),
    num_subjects: omitEmpty(state.subjects),
    subjects: wanted.subjects,
    num_deleted: omitEmpty(state.deleted),
    deleted: wanted.hasDeletedDetails === true ? deletedOf(stream) : undefined,
    lost: lost === null ? undefined : { msgs: lost.sequences, bytes: lost.bytes },
    consumer_count: stream.consumerCount,
  };
}

export interface SubjectPage {
  /** Undefined if the page has no subjects. */
  readonly subjects: EncodedJson | undefined;
  readonly total: number;
}

/**
 * Counts the messages of each matching subject and returns one page, in subject order, starting at
 * `offset`. Counting may take several turns; if the stream is deleted meanwhile, the reply is
 * "stream not found".
 */
export function* countSubjects(
  call: ApiCall,
  stream: ApiStream,
  pattern: string,
  offset: number,
  onDone: (page: SubjectPage) => void,
): Gradual<void> {
  const { store, name } = stream.access;
  const filter = new SubjectFilter([pattern]);
  const counts = new JsonCounts();
  let total = 0;
  const position = new WalkPosition();
  const visit = (messages: number, _first: number, _last: number, subject: { text: string }) => {
    if (total >= offset && total - offset < maxSubjectDetails) {
      const isAdded =
        subject instanceof SubjectBytes && counts.addPlain(subject.bytes, subject.length, messages);
      if (!isAdded) {
        counts.add(subject.text, messages);
      }
    }
    total += 1;
    return true;
  };
  // The tree has at most two nodes per subject, so a longer walk is following new subjects.
  let oldNodes = 2 * store.state.subjects;
  let { addedSubjects } = store.index;
  while (call.check(call.account.stream(name) === stream, apiErrors.streamNotFound)) {
    const newNodes = oldNodes < 0 ? 2 * (store.index.addedSubjects - addedSubjects) : 0;
    addedSubjects = store.index.addedSubjects;
    oldNodes -= subjectBatchSize;
    store.index.eachBounds(filter, position.allow(subjectBatchSize + newNodes), visit);
    counts.flush();
    if (position.isComplete) {
      const subjects = total > offset ? new EncodedJson(counts.json) : undefined;
      onDone({ subjects, total });
      return;
    }
    yield;
  }
}

export function sourceStatusJson(status: SourceStatus): object {
  const { external, activeNanos, error } = status;
  return {
    name: status.name,
    external: external === null ? undefined : externalJson(external),
    lag: status.lag,
    seq: omitEmpty(status.sequence),
    active: activeNanos === null ? -1 : exactInteger(activeNanos),
    error: error === null ? undefined : errorJson(error),
    filter_subject: omitEmpty(status.filterSubject),
    subject_transforms: transformsJson(status.subjectTransforms),
  };
}

/**
 * Formats a stored timestamp (microseconds and remaining nanoseconds). 0 becomes Go's zero time.
 */
export function timeOf(micros: number, restNanos: number): string {
  return micros === 0 && restNanos === 0 ? zeroTime : goTimeOfMicros(micros, restNanos);
}

/** Lists the sequences that are deleted now, when the reply is encoded. */
function deletedOf(stream: ApiStream): GradualValue | undefined {
  const gaps = stream.access.store.index.copyGaps();
  if (gaps.size === 0) {
    return undefined;
  }
  return new GradualValue(function* () {
    const parts: string[] = [];
    for (
      let at = gaps.nextPresent(0);
      at >= 0 && parts.length * deletedBatchSize < maxDeletedDetails;
    ) {
      const batch: number[] = [];
      for (; at >= 0 && batch.length < deletedBatchSize; at = gaps.nextPresent(at + 1)) {
        batch.push(at);
      }
      parts.push(batch.join());
      yield;
    }
    return new EncodedJson(`[${parts.join()}]`);
  });
}
