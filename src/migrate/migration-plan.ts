// Examines both sides, and leaves them unchanged: how far each stream has moved, what prevents its
// move, and what will differ afterwards.

import { messageOrRethrow } from "../base/server-error.ts";
import { compareText } from "../base/text.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { parseGoTime } from "../formats/go-time.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { isProtected, protectedKey } from "../formats/stream-protection.ts";
import { type Consumer, canPause, consumersWithState, movingConsumers } from "./consumer-move.ts";
import type { Sides } from "./copy-check.ts";
import {
  consumerDifferences,
  type Difference,
  duplicatesError,
  streamDifferences,
} from "./differences.ts";
import { isReopened } from "./origin-fence.ts";
import { migrationError, type Side, type StreamInfo, timeNanosOf } from "./side.ts";
import {
  countRereads,
  externalRetention,
  harmlessSources,
  type NewestSourced,
} from "./source-move.ts";
import {
  closedMarkerOf,
  closedSubject,
  copyMarkerOf,
  inputsOf,
  isMirror,
  isRestoredWhole,
  localInputNames,
  originalConfig,
  ownMetadata,
  replicasOf,
  sourcesOf,
  subjectPrefix,
  temporaryPrefix,
} from "./stream-configs.ts";
import { readMessages } from "./stream-reader.ts";
import { requireRestorable } from "./stream-restore.ts";
import { guardName, guardReplicas, hasGuard, rivalStreams } from "./subject-guard.ts";

export const maxConcurrentStreams = 16;

export interface Selection {
  /** Empty for all streams. */
  readonly included: readonly string[];
  readonly excluded: readonly string[];
  /** Whether to delete the closed streams that an earlier migration has left at the target. */
  readonly replaces: boolean;
  readonly createsGuards: boolean;
  /** Whether a stream may move although a source would then store messages again. */
  readonly allowsDuplicates: boolean;
}

/**
 * The origin accepts writes in the first two stages, and the target in "moved". "elsewhere" has
 * moved, but not to this target.
 */
export type Stage = "new" | "copying" | "closed" | "committed" | "moved" | "elsewhere";

export interface StreamPair {
  readonly stream: StreamInfo;
  /** The target's stream of the same name. */
  readonly copy: StreamInfo | null;
  readonly stage: Stage;
}

export interface PlannedStream extends StreamPair {
  readonly consumers: readonly Consumer[];
  /** The reasons why the stream cannot move. */
  readonly errors: readonly string[];
  readonly notes: readonly string[];
  readonly differences: readonly Difference[];
  /** The keys of the external sources that the closed origin keeps reading. */
  readonly harmlessSources: ReadonlySet<string>;
  readonly newestSourced: NewestSourced;
  readonly needsMaxBytes: boolean;
  readonly temporaryReplicas: number;
}

export interface Plan {
  readonly allowsDuplicates: boolean;
  readonly createsGuards: boolean;
  readonly streams: readonly PlannedStream[];
  /** What concerns the whole migration. */
  readonly errors: readonly string[];
  readonly notes: readonly string[];
}

export async function selectedNames(
  origin: Side,
  { included, excluded }: Selection,
): Promise<readonly string[]> {
  const names = (await origin.streamNames()).filter((name) => !name.startsWith(temporaryPrefix));
  const unknown = [...included, ...excluded].find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw migrationError(`the origin has no stream ${unknown}`);
  }
  return names.filter(
    (name) => (included.length === 0 || included.includes(name)) && !excluded.includes(name),
  );
}

export async function streamPairs(
  { origin, target }: Sides,
  selection: Selection,
): Promise<readonly StreamPair[]> {
  const existing = new Set(await target.streamNames());
  const pairs: StreamPair[] = [];
  await eachConcurrently(
    (await selectedNames(origin, selection)).entries(),
    maxConcurrentStreams,
    async ([at, name]) => {
      const stream = await origin.stream(name);
      const copy = existing.has(name) ? await target.stream(name) : null;
      pairs[at] = { stream, copy, stage: stageOf(stream, copy) };
    },
  );
  return pairs;
}

function stageOf(stream: StreamInfo, copy: StreamInfo | null): Stage {
  const closed = closedMarkerOf(stream.config);
  const marker = copy && copyMarkerOf(copy.config);
  if (closed === null) {
    return marker === null ? "new" : "copying";
  }
  if (closed.movedTo === "") {
    return "closed";
  }
  if (marker?.id === closed.movedTo) {
    return "committed";
  }
  return copy !== null && marker === null && !isRetired(copy) ? "moved" : "elsewhere";
}

/** Whether an earlier migration has left this stream behind, and it has stayed closed. */
export function isRetired(stream: StreamInfo | null): boolean {
  return (
    stream !== null && Boolean(closedMarkerOf(stream.config)?.movedTo) && !isReopened(stream.config)
  );
}

/**
 * Whether `stream` was recreated or has lost its end since it moved, so that only the retired
 * stream has those messages.
 */
function hasDiverged(stream: StreamInfo, retired: StreamInfo): boolean {
  const last = closedMarkerOf(retired.config)?.last ?? 0;
  const lastNanos = timeNanosOf(retired, "last_ts");
  const reusesSequences =
    stream.messages > 0 &&
    stream.first <= last &&
    lastNanos > 0n &&
    timeNanosOf(stream, "first_ts") > lastNanos;
  return (
    retired.messages > 0 && !isMirror(retired.config) && (stream.last < last || reusesSequences)
  );
}

/** Whether the stream accepts writes on neither side. */
export function isClosed({ stage }: StreamPair): boolean {
  return stage === "closed" || stage === "committed";
}

export function hasErrors({ errors, streams }: Plan): boolean {
  return errors.length > 0 || streams.some((stream) => stream.errors.length > 0);
}

export async function planMigration(sides: Sides, selection: Selection): Promise<Plan> {
  const { origin, target } = sides;
  await target.detectFeatures();
  const account = await target.api("INFO");
  const pairs = await streamPairs(sides, selection);
  if (!pairs.some(isClosed)) {
    origin.deps.interruption.allow();
  }
  const streams: PlannedStream[] = [];
  await eachConcurrently(pairs.entries(), maxConcurrentStreams, async ([at, pair]) => {
    streams[at] = await planStream({ ...sides, account, pairs, selection }, pair);
  });
  const errors = those([
    [
      pairs.length === 0,
      "there is no stream to move: check the origin's account and the selection",
    ],
    [
      !origin.isAtLeast(10),
      `the origin is nats-server ${origin.version}, and must be 2.10 or later`,
    ],
    [
      !target.isAtLeast(15),
      `the target is nats-server ${target.version}, and must be 2.15 or later`,
    ],
  ]);
  const notes = those([
    [
      !target.keepsState,
      "the target cannot keep creation times: a source in another account or domain may store a moved stream's messages again, and only Midge reports those that are connected",
    ],
    [
      !canPause(origin),
      "the origin cannot pause consumers: stop the workers before the cutover, or the jobs that they finish after it come again",
    ],
  ]);
  const { createsGuards, allowsDuplicates } = selection;
  const guarded = createsGuards ? pairs.filter(({ stage }) => stage !== "moved") : [];
  const replicas = guardReplicas(guarded.map(({ stream }) => originalConfig(stream.config)));
  return {
    createsGuards,
    allowsDuplicates,
    streams,
    errors: [
      ...errors,
      ...limitErrors(account, streams, (await hasGuard(target)) ? 0 : replicas),
      ...(await originLimitErrors(origin, replicas)),
      ...(await permissionErrors(sides)),
    ],
    notes,
  };
}

interface PlanContext extends Sides {
  /** The target's account info. */
  readonly account: Fields;
  readonly pairs: readonly StreamPair[];
  readonly selection: Selection;
}

async function planStream(context: PlanContext, pair: StreamPair): Promise<PlannedStream> {
  const { origin, target, account, pairs, selection } = context;
  const { stream, stage } = pair;
  const config = originalConfig(stream.config);
  const limits = fieldsIn(tierOf(account, config), "limits");
  const isDecided = stage === "committed" || stage === "moved";
  const consumers = isDecided
    ? await movingConsumers(origin, stream.name)
    : await consumersWithState(context, stream);
  const planned: PlannedStream = {
    ...pair,
    consumers,
    errors: stageErrors(pair, selection),
    notes: [],
    differences: [],
    harmlessSources: new Set(),
    newestSourced: new Map(),
    needsMaxBytes: limits.boolean("max_bytes_required", false),
    temporaryReplicas:
      account.has("tiers") && !fieldsIn(account, "tiers").has("R1") ? replicasOf(config) : 1,
  };
  if (isDecided) {
    return planned;
  }
  const errors = [
    ...planned.errors,
    ...settingErrors(config, consumers, pairs),
    ...(await targetErrors(target, config, limits, consumers.length)),
    ...(await externalErrors(origin, config)),
    ...(await contentErrors(context, pair)),
  ];
  if (errors.length > 0) {
    return { ...planned, errors };
  }
  const sorted = consumers.toSorted((one, other) => compareText(one.name, other.name));
  const differences = [
    ...(await streamDifferences(context, stream, planned.newestSourced)),
    ...sorted.flatMap((consumer) => consumerDifferences(target, stream, consumer)),
  ];
  const external = sourcesOf(config).filter((source) => source["external"]);
  // nats-server recovers its position in a removed source only from the messages that it still has.
  const needsSources =
    origin.isNatsServer &&
    external.length > 0 &&
    (await countRereads(origin, stream.name, planned.newestSourced)) > 0;
  const harmless = needsSources ? await harmlessSources(origin, config) : new Set<string>();
  const forgetsPosition = needsSources && harmless.size < external.length;
  return {
    ...planned,
    errors: selection.allowsDuplicates
      ? []
      : differences.flatMap((one) => duplicatesError(one) ?? []),
    notes: [
      ...streamNotes(context, config, forgetsPosition),
      ...extensionNotes(target, config, sorted),
    ],
    differences,
    harmlessSources: harmless,
  };
}

export function isStandalone({ client, prefix }: Side): boolean {
  return !client.serverInfo["cluster"] && prefix === "$JS.API";
}

/**
 * A closed mirror would keep taking the messages, and an interest stream would drop those of the
 * pause.
 */
async function externalErrors(origin: Side, config: JsonObject): Promise<readonly string[]> {
  const errors: string[] = [];
  await eachConcurrently(inputsOf(config), maxConcurrentStreams, async (input) => {
    const retention = await externalRetention(origin, input);
    if (retention === "interest" || (retention === "workqueue" && isMirror(config))) {
      errors.push(`it consumes the messages of the ${retention} stream ${input["name"]}`);
    }
  });
  return errors;
}

async function contentErrors(
  { origin, target }: Sides,
  { stream, copy }: StreamPair,
): Promise<readonly string[]> {
  const { name, config, bytes, last } = stream;
  const marker = copy && copyMarkerOf(copy.config);
  if (
    copy &&
    marker &&
    target.keepsState &&
    parseGoTime(marker.origin) !== parseGoTime(copy.reply.string("created", ""))
  ) {
    return ["its copy lacks the origin's creation time: undo its migration, and copy it again"];
  }
  if (
    isMirror(config) &&
    !target.keepsState &&
    (await origin.extension(`STREAM.INFO.${name}`))["origins"]
  ) {
    return [
      "it mirrors a stream that was recreated, and the target cannot continue with other sequences than that stream's",
    ];
  }
  if (Math.min(origin.client.maxPayload, bytes) <= target.client.maxPayload) {
    return [];
  }
  for await (const page of readMessages(origin, stream, (marker?.verified ?? 0) + 1, last)) {
    try {
      for (const message of page) {
        requireRestorable(target, message);
      }
    } catch (failure) {
      return [messageOrRethrow(failure)];
    }
  }
  return [];
}

function those(rules: readonly (readonly [applies: unknown, text: string])[]): readonly string[] {
  return rules.flatMap(([applies, text]) => (applies ? [text] : []));
}

function stageErrors(
  { stream, copy, stage }: StreamPair,
  { replaces }: Selection,
): readonly string[] {
  const marker = copy && copyMarkerOf(copy.config);
  const isTaken = copy !== null && marker === null && stage !== "moved";
  return those([
    [
      copyMarkerOf(stream.config),
      "it is the unfinished copy of another migration: finish or undo that one",
    ],
    [
      isReopened(stream.config),
      "another client has opened it at the origin again, by updating its subjects",
    ],
    [
      stage === "elsewhere",
      "it has already moved, and this target does not have it: if it was lost, use reopen --force",
    ],
    [isTaken && !isRetired(copy), "the target has a stream of this name"],
    [
      isTaken && hasDiverged(stream, copy),
      "it does not continue the closed stream at the target, whose messages would be lost: reopen or delete that stream",
    ],
    [
      isTaken && isRetired(copy) && isProtected(ownMetadata(copy.config)),
      `the closed stream that an earlier migration left at the target is protected: set its ${protectedKey} to an empty value`,
    ],
    [
      isTaken && !replaces,
      "the target has the closed stream that an earlier migration left: --replace deletes it",
    ],
    [
      stage === "copying" && marker?.origin !== stream.reply.string("created", ""),
      "the target has a copy of another stream of this name: undo that migration",
    ],
  ]).slice(0, 1);
}

function settingErrors(
  config: JsonObject,
  consumers: readonly Consumer[],
  pairs: readonly StreamPair[],
): readonly string[] {
  const inputs = inputsOf(config);
  const maxSize = Number(config["max_msg_size"]);
  const inputErrors = localInputNames(config).flatMap((name) => {
    const input = originalConfig(
      pairs.find(({ stream }) => stream.name === name)?.stream.config ?? {},
    );
    const { retention } = input;
    return those([
      [
        maxSize > 0 && maxSize < Number(input["max_msg_size"]),
        `its max_msg_size is below that of ${name}, which the target would reject`,
      ],
      [retention === undefined, `it reads the stream ${name}, which is not part of this migration`],
      [
        retention !== undefined && retention !== "limits",
        `it consumes the messages of the ${retention} stream ${name}`,
      ],
    ]);
  });
  return those([
    [
      String(config["name"]).startsWith("$MQTT"),
      "it holds MQTT state, whose format depends on the server",
    ],
    [
      sourcesOf(config).length > 0 && config["retention"] !== "limits",
      "it has sources and removes finished messages, so it would read them all again",
    ],
    [
      config["sealed"] && (config["subject_delete_marker_ttl"] || config["allow_msg_schedules"]),
      "it is sealed and has delete markers or schedules, so the origin rejects the update that closes it",
    ],
    [
      inputs.some((input) => input["consumer"]),
      "it reads through a durable consumer, which the two sides would share",
    ],
    [
      consumers.some((one) => one.config["ack_policy"] === "flow_control"),
      "a mirror or source consumes it through a durable consumer",
    ],
    [
      new Fields(config).strings("subjects").some((subject) => /^[*>](?:\.|$)/.test(subject)),
      `a subject begins with a wildcard, so it could capture the migration's subjects ${subjectPrefix}.>`,
    ],
    [
      config["allow_msg_counter"] &&
        config["deny_delete"] &&
        !config["sealed"] &&
        replicasOf(config) > 1,
      "a replicated counter stream with deny_delete cannot confirm that its writes have ended",
    ],
  ]).concat(inputErrors);
}

async function targetErrors(
  target: Side,
  config: JsonObject,
  limits: Fields,
  consumers: number,
): Promise<readonly string[]> {
  const overlapping = await rivalStreams(target, config);
  const maxConsumers = limits.number("max_consumers", -1);
  return those([
    [
      overlapping.length > 0,
      `its subjects overlap those of ${overlapping.join(", ")} at the target`,
    ],
    [
      replicasOf(config) > 1 && isStandalone(target),
      `it has ${replicasOf(config)} replicas, and the target is not a cluster`,
    ],
    [
      target.isNatsServer && config["allow_msg_schedules"] && config["storage"] === "file",
      "nats-server would not run the schedules of a copy in file storage: back it up and restore it instead",
    ],
    [
      maxConsumers > 0 && consumers > maxConsumers,
      `it has ${consumers} consumers, and the target's account has a max_consumers of ${maxConsumers}`,
    ],
    [
      limits.boolean("max_bytes_required", false) && config["max_bytes"] === -1,
      "the target's account requires max_bytes",
    ],
  ]);
}

function tierOf(account: Fields, config: JsonObject): Fields {
  return account.has("tiers")
    ? fieldsIn(fieldsIn(account, "tiers"), `R${replicasOf(config)}`)
    : account;
}

async function originLimitErrors(origin: Side, replicas: number): Promise<readonly string[]> {
  const tier = tierOf(await origin.api("INFO"), { num_replicas: replicas });
  const limit = fieldsIn(tier, "limits").number("max_streams", -1);
  return those([
    [
      replicas > 0 && limit > 0 && tier.number("streams", 0) >= limit && !(await hasGuard(origin)),
      `the origin's account has reached its max_streams of ${limit}, and needs the stream ${guardName}: raise the limit, or use --no-guard`,
    ],
  ]);
}

/**
 * Without tiers, an account's limit counts every replica. The limit of a tier counts one, and its
 * usage all of them.
 */
function limitErrors(
  account: Fields,
  streams: readonly PlannedStream[],
  newGuardReplicas: number,
): readonly string[] {
  const waiting = streams.filter(({ stage }) => stage === "new" || stage === "copying");
  const groups = Map.groupBy(waiting, ({ stream }) =>
    account.has("tiers") ? replicasOf(stream.config) : 1,
  );
  return [...groups].flatMap(([replicas, group]) => {
    const tier = tierOf(account, { num_replicas: replicas });
    const exceeds = (
      key: string,
      added: (pair: StreamPair) => number,
      scale = 1,
    ): readonly string[] => {
      const more = group.reduce((sum, pair) => sum + added(pair), 0);
      const needed = Math.ceil((tier.number(key, 0) + more) / scale);
      const limit = fieldsIn(tier, "limits").number(`max_${key}`, -1);
      return those([
        [
          limit > 0 && needed > limit,
          `the target's account has a max_${key} of ${limit}, and the migration needs ${needed}`,
        ],
      ]);
    };
    const bytesIn =
      (storage: string) =>
      ({ stream, copy }: StreamPair): number =>
        stream.config["storage"] === storage
          ? (stream.bytes - (copy?.bytes ?? 0)) * replicasOf(stream.config)
          : 0;
    let guards = Number(
      account.has("tiers") ? newGuardReplicas === replicas : newGuardReplicas > 0,
    );
    let temporaries = maxConcurrentStreams;
    return [
      ...exceeds("storage", bytesIn("file"), replicas),
      ...exceeds("memory", bytesIn("memory"), replicas),
      ...exceeds(
        "streams",
        ({ copy }) =>
          (copy === null ? 1 : 0) + (temporaries-- > 0 ? 1 : 0) + (guards-- > 0 ? 1 : 0),
      ),
    ];
  });
}

/** Nothing subscribes to the subject, and a stream that captures it would prevent closing. */
async function permissionErrors({ origin, target }: Sides): Promise<readonly string[]> {
  const errors: string[] = [];
  const subject = closedSubject({ name: temporaryPrefix });
  for (const side of [origin, target]) {
    const [capturing] = await side.streamNames(subject);
    const error =
      capturing === undefined
        ? await side.client.publish({ subject, payload: new Uint8Array(0) })
        : `the stream ${capturing} captures them`;
    if (error !== null) {
      errors.push(`the subjects ${subjectPrefix}.> cannot be used at the ${side.role}: ${error}`);
    }
  }
  return errors;
}

function streamNotes(
  { origin, target }: Sides,
  config: JsonObject,
  forgetsPosition: boolean,
): readonly string[] {
  const external = sourcesOf(config).filter((source) => source["external"]);
  return those([
    [isRestoredWhole(config), "it is copied during the cutover, so its size adds to the pause"],
    [
      inputsOf(config).some((input) => input["external"]),
      "it reads from another account or domain, which the target must reach too",
    ],
    [
      external.length > 0 && !origin.isAtLeast(15),
      "the origin does not report its positions in external sources, so messages that it has removed may come again",
    ],
    [
      forgetsPosition,
      "closing removes an external source, so the origin may store removed messages of that source again if it is reopened",
    ],
    [
      config["no_ack"],
      "its publishers get no acknowledgements, so they do not notice that the origin has closed",
    ],
    [
      config["allow_msg_schedules"] || config["subject_delete_marker_ttl"],
      "the closed origin keeps adding firings or delete markers: stop it after the cutover, or its remaining readers get ahead of the target",
    ],
    [
      config["subject_delete_marker_ttl"] && !target.keepsState,
      "a message whose TTL ends during the pause may leave no delete marker",
    ],
  ]);
}

function extensionNotes(
  target: Side,
  config: JsonObject,
  consumers: readonly Consumer[],
): readonly string[] {
  const noteOf = (prefix: string, settings: JsonObject): readonly string[] => {
    const keys = Object.keys(ownMetadata(settings, "midge."));
    return those([
      [target.isNatsServer && keys.length > 0, `${prefix}nats-server ignores ${keys.join(", ")}`],
    ]);
  };
  return [
    ...noteOf("", config),
    ...consumers.flatMap((one) => noteOf(`consumer ${one.name}: `, one.config)),
  ];
}
