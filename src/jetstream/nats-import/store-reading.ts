// Reads a whole nats-server store and checks it. Given a target, it also copies each stream there.
// `import --check` and the import itself both use it, so they find the same problems.

import { plural } from "../../base/plural.ts";
import { ServerError } from "../../base/server-error.ts";
import { headerValue } from "../../protocol/headers.ts";
import type { BlockRecord } from "../backup/message-block.ts";
import {
  type ConsumerWithState,
  keepingPassedMessages,
  type PassedMessages,
  passedMessagesOf,
  startsAtLastMessage,
  stateStartingAt,
} from "../backup/nats-consumers.ts";
import { encodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { snapshotOfBackup } from "../consumer/state/consumer-backup.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import { maxHeaderBytes } from "../stream/publish/rules/headers.ts";
import type { Report } from "./import-problem.ts";
import type { FoundConsumer, FoundStream } from "./inventory.ts";
import type { NatsCluster } from "./nats-cluster.ts";
import {
  type NatsConsumer,
  type NatsStore,
  type NatsStream,
  type NatsStreamName,
  type OnProblem,
  reportOn,
  streamLabel,
} from "./nats-store.ts";
import type { StreamReplay } from "./stream-replay.ts";
import { forEachConcurrently, StreamWriter, type StreamWriterDeps } from "./stream-writer.ts";

/**
 * Streams are copied concurrently, because a small one spends most of its time waiting for syncs.
 */
const maxConcurrentStreams = 4;
/** A record of this server is about this much longer than one of nats-server. */
const extraRecordBytes = 24;
/** The bytes of a nats-server record before its subject and after its body. */
const recordFrameBytes = 30;
/** The file system's blocks for the directories and small files of a stream or consumer. */
const assetBytes = 24 * 1024;
const maxNamedSequences = 10;
/**
 * nats-server 2.12 introduced this version of `index.db`, and began to acknowledge a replicated
 * message before it is in a block.
 */
const earlyAckIndexVersion = 3;

export interface StoreReadingDeps {
  readonly store: NatsStore;
  /** Null if the store was never part of a cluster. */
  readonly cluster: NatsCluster | null;
  /** Whether the server's configuration is known, and has no cluster. */
  readonly isStandalone: boolean;
  readonly wallMillis: () => number;
  readonly nextTurn: () => Promise<void>;
  /** Returns null to read the next stream without copying it. */
  readonly target: () => StreamWriterDeps | null;
  readonly onProblem: OnProblem;
  /** Called with each further amount of `StoreSurvey.fileBytes` that has been read. */
  readonly onProgress: (bytes: number) => void;
  readonly onStream: (stream: StreamSummary) => void;
}

export interface StoreSurvey {
  readonly streams: readonly NatsStreamName[];
  /** The size of all message blocks. */
  readonly fileBytes: number;
  /** An estimate of the disk space that the imported store takes. */
  readonly neededBytes: number;
}

export interface StreamSummary extends NatsStreamName {
  readonly messages: number;
  /** As the stream's state reports them. */
  readonly bytes: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly consumers: number;
  readonly replicas: number;
}

/**
 * Finds the sizes without reading the messages. Problems of single streams are left to
 * `readStreams`. Throws DiskError.
 */
export async function survey({
  store,
  nextTurn,
  onProblem,
}: StoreReadingDeps): Promise<StoreSurvey> {
  const streams = store.list(onProblem);
  let fileBytes = 0;
  let neededBytes = 0;
  for (const name of streams) {
    const stream = store.open(name, () => undefined);
    fileBytes += stream?.messages.fileBytes ?? 0;
    neededBytes += stream === null ? 0 : spaceFor(stream);
    await nextTurn();
  }
  return { streams, fileBytes, neededBytes: Math.ceil(neededBytes) };
}

/** Compressed streams grow more, because this server compresses smaller blocks. */
function spaceFor({ messages: { index, fileBytes }, consumers, description }: NatsStream): number {
  const isCompressed = description.config.compression !== "none";
  const byFiles = fileBytes * (isCompressed ? 2 : 1.5);
  const byIndex = index === null ? byFiles : index.bytes + index.messages * extraRecordBytes;
  return (
    (isCompressed ? Math.min(byFiles, byIndex) : byIndex) + (1 + consumers.length) * assetBytes
  );
}

/**
 * Returns what the other servers of a cluster need to know about these streams. Throws ServerError
 * if the target fails.
 */
export async function readStreams(
  deps: StoreReadingDeps,
  names: readonly NatsStreamName[],
): Promise<readonly FoundStream[]> {
  const found: FoundStream[] = [];
  await forEachConcurrently(names, maxConcurrentStreams, async (name) => {
    let isDamaged = false;
    const onProblem: OnProblem = (problem) => {
      isDamaged ||= problem.severity === "error" && problem.subject === streamLabel(name);
      deps.onProblem(problem);
    };
    const stream = deps.store.open(name, onProblem);
    if (stream === null) {
      return;
    }
    const { summary, ...content } = await readStream(
      deps,
      stream,
      reportOn(streamLabel(name), onProblem),
    ).catch((failure: unknown) => {
      throw failure instanceof ServerError
        ? new ServerError(failure.code, `${streamLabel(name)}: ${failure.message}`, failure)
        : failure;
    });
    deps.onStream(summary);
    if (deps.cluster !== null) {
      const { account, lastSequence, bytes } = summary;
      const description = encodeStreamDescription(stream.description);
      found.push({
        account,
        name: stream.description.config.name,
        description,
        lastSequence,
        bytes,
        isDamaged,
        ...content,
      });
    }
  });
  return found;
}

async function readStream(
  deps: StoreReadingDeps,
  stream: NatsStream,
  report: Report,
): Promise<
  Pick<FoundStream, "messages" | "unstoredMessages" | "checkpoints" | "consumers"> & {
    readonly summary: StreamSummary;
  }
> {
  const { account, name, description, messages, sourcePositions } = stream;
  const target = deps.target();
  // In a cluster, the server whose replica is chosen restores the replica count.
  const unreplicated = { ...description, config: { ...description.config, replicas: 1 } };
  const writer = target && (await StreamWriter.create(target, account, unreplicated));
  const replayed = replayedConsumers(deps, stream, report);
  const tally = new Tally(stream, removesPassed(deps, stream) ? passedMessagesOf(replayed) : null);
  const removed = deps.cluster?.removedFrom(stream);
  const log = deps.cluster?.logOf(stream, report);
  let omitted = 0;
  const visit = (record: BlockRecord): void => {
    if (removed?.has(record.sequence)) {
      omitted++;
      writer?.omit(record);
    } else if (log?.retains(record) === false) {
      tally.removedByLog++;
    } else if (tally.accepts(record)) {
      writer?.add(record);
    }
  };
  let consumers: readonly FoundConsumer[] = [];
  try {
    for (const bytes of messages.read(visit, report)) {
      deps.onProgress(bytes);
      await deps.nextTurn();
      await writer?.endBlock();
    }
    writer?.endMessages(messages.lastSequence, messages.lastTimeNanos);
    if (sourcePositions !== null) {
      await writer?.writeSourcePositions(sourcePositions);
    }
    consumers = await consumersOf(deps, stream, replayed, writer);
    await writer?.writeConsumers(consumers);
  } finally {
    await writer?.close();
  }
  await writer?.verify();
  tally.check(report);
  const unstoredMessages = log === undefined ? 0 : checkLog(log, stream, report);
  if (tally.messages > 0 && isJoining(deps)) {
    deps.cluster?.checkAssigned(stream, report);
  }
  const { lastSequence } = messages;
  const summary = {
    account,
    name,
    messages: tally.messages,
    bytes: tally.bytes,
    firstSequence: tally.firstSequence || lastSequence + 1,
    lastSequence,
    consumers: consumers.length,
    replicas: description.config.replicas,
  };
  // Replicas take their snapshots at different times, so they are compared with the omitted
  // messages.
  const checkpoints = writer?.digest.checkpoints(lastSequence) ?? [];
  return { summary, consumers, checkpoints, unstoredMessages, messages: tally.messages + omitted };
}

/**
 * Reports what the import cannot take from a Raft log, and returns the number of messages there
 * that may be stored nowhere.
 */
function checkLog(log: StreamReplay, { messages }: NatsStream, report: Report): number {
  const remedy = "start the nats-server cluster, and stop it cleanly while it is idle";
  const unstored = log.messagesAfter(messages.lastTimeNanos);
  if (unstored > 0) {
    // A current index suggests a clean shutdown, after which the leader's blocks have every
    // acknowledged message. The plan checks that.
    report(
      messages.index === null ? "error" : "warning",
      `${plural(unstored, "message is", "messages are")} only in its Raft log: to include them, ${remedy}`,
    );
  }
  const { unappliedPurges } = log;
  if (unappliedPurges > 0) {
    report(
      "warning",
      `${plural(unappliedPurges, "purge is", "purges are")} only in its Raft log, so purged messages reappear: to remove them, ${remedy}`,
    );
  }
  // The log of an earlier version also has the messages that the stream rejected.
  return messages.index !== null && messages.index.version < earlyAckIndexVersion ? 0 : unstored;
}

function isJoining({ cluster, isStandalone }: StoreReadingDeps): boolean {
  return cluster !== null && !isStandalone;
}

type ReplayedConsumer = NatsConsumer &
  ConsumerWithState &
  Pick<FoundConsumer, "logTerm" | "logIndex">;

function replayedConsumers(
  { cluster }: StoreReadingDeps,
  stream: NatsStream,
  report: Report,
): readonly ReplayedConsumer[] {
  return stream.consumers.map((consumer) => {
    const { description } = consumer;
    const replayed = cluster?.replayed(stream, consumer, report);
    const { state } = replayed ?? consumer;
    const [logTerm, logIndex] = [replayed?.term ?? 0, replayed?.index ?? 0];
    return { description, config: description.config, state, logTerm, logIndex };
  });
}

/**
 * A nats-server cluster removes the messages that the consumers of a replicated work queue have
 * passed, when it elects leaders or within a few minutes. Some may be unprocessed jobs, so the
 * import keeps them, and reports that difference.
 */
function removesPassed(deps: StoreReadingDeps, { description: { config } }: NatsStream): boolean {
  return config.retention === "workqueue" && config.replicas > 1 && isJoining(deps);
}

/** The stream's messages must have been read. */
async function consumersOf(
  deps: StoreReadingDeps,
  stream: NatsStream,
  replayed: readonly ReplayedConsumer[],
  writer: StreamWriter | null,
): Promise<readonly FoundConsumer[]> {
  // nats-server chooses the last message again at each start.
  const stored = replayed.map((one) =>
    one.state === null && startsAtLastMessage(one.config)
      ? { ...one, state: stateStartingAt(stream.messages.lastSequence) }
      : one,
  );
  const isQueue = stream.description.config.retention === "workqueue";
  if (writer === null || !isQueue) {
    return stored.map((one) => encodeConsumer(deps, one));
  }
  const keeping = keepingPassedMessages(stored, writer.store);
  let step = keeping.next();
  for (; step.done !== true; step = keeping.next()) {
    await deps.nextTurn();
  }
  return step.value.map((one) => encodeConsumer(deps, one));
}

function encodeConsumer(
  { wallMillis }: StoreReadingDeps,
  { description, state, logTerm, logIndex }: ReplayedConsumer,
): FoundConsumer {
  return {
    name: description.name,
    description: encodeConsumerDescription(description),
    snapshot: state && snapshotOfBackup(state, wallMillis()),
    logTerm,
    logIndex,
    deliveries: state?.deliveredConsumer ?? 0,
    deliveredSequence: state?.deliveredStream ?? 0,
    pending: state?.pending.length ?? 0,
  };
}

/** Counts a stream's messages, and compares the result with what nats-server recorded. */
class Tally {
  messages = 0;
  bytes = 0;
  firstSequence = 0;
  /** The stored messages that the Raft log removes. A current index still counts them. */
  removedByLog = 0;
  readonly #stream: NatsStream;
  /** Null unless nats-server would remove such messages. */
  readonly #passed: PassedMessages | null;
  #passedCount = 0;
  readonly #firstPassed: number[] = [];
  #unstorable = 0;
  #endsInBatch = false;

  constructor(stream: NatsStream, passed: PassedMessages | null) {
    this.#passed = passed;
    this.#stream = stream;
  }

  accepts(record: BlockRecord): boolean {
    const { sequence, subjectStart, subjectLength, headerStart, headerLength } = record;
    if (sequence < this.#stream.description.config.firstSequence) {
      return false;
    }
    if (subjectLength === 0 || headerLength > maxHeaderBytes) {
      this.#unstorable++;
      return false;
    }
    this.messages++;
    this.bytes += recordFrameBytes + record.bodyStart + record.bodyLength - subjectStart;
    this.firstSequence ||= sequence;
    if (this.#passed !== null && this.#passed.consumerOf(record) >= 0) {
      this.#passedCount++;
      if (this.#firstPassed.length < maxNamedSequences) {
        this.#firstPassed.push(sequence);
      }
    }
    if (this.#stream.hasOpenBatches) {
      const headers = record.bytes.subarray(headerStart, headerStart + headerLength);
      this.#endsInBatch =
        headerValue(headers, "Nats-Batch-Id") !== null &&
        headerValue(headers, "Nats-Batch-Commit") === null;
    }
    return true;
  }

  check(report: Report): void {
    const { index, indexProblem, missingBlocks } = this.#stream.messages;
    const { maxAgeNanos, allowMessageTtl, retention } = this.#stream.description.config;
    const remedy = "start nats-server once and stop it cleanly";
    const stored = this.messages + this.removedByLog;
    if (index !== null && index.messages !== stored) {
      const severity = index.messages > stored ? "error" : "warning";
      report(
        severity,
        `its index counts ${plural(index.messages, "message")}, but its blocks hold ${stored}`,
      );
    }
    if (
      missingBlocks.length > 0 &&
      maxAgeNanos === 0n &&
      !allowMessageTtl &&
      retention === "limits"
    ) {
      report("error", `its index lists blocks that are missing: ${missingBlocks.join(", ")}`);
    } else if (indexProblem !== "") {
      report(
        "warning",
        `${indexProblem}, so some removed messages may reappear, as they would when nats-server restarts`,
      );
    }
    if (this.#unstorable > 0) {
      report(
        "error",
        `${plural(this.#unstorable, "message has", "messages have")} no subject, or headers above ${maxHeaderBytes} bytes`,
      );
    }
    if (this.#passedCount > 0) {
      const more = this.#passedCount > maxNamedSequences ? ", ..." : "";
      report(
        "warning",
        `its consumers have acknowledged or skipped ${plural(this.#passedCount, "message")} that this replica still has (${this.#firstPassed.join(", ")}${more}), which stay in the queue until you delete them or reset the consumer`,
      );
    }
    if (this.#endsInBatch) {
      report("error", `it ends inside an atomic batch: to complete the batch, ${remedy}`);
    }
  }
}
