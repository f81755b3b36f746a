// Reads what a nats-server store knows about its cluster: the servers, and the streams and
// consumers that the meta group has assigned. The assignments identify the leftovers of deleted
// assets, and define those that have no files, such as memory streams.

import { concatBytes } from "../../base/bytes.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import { failureOf } from "../../base/server-error.ts";
import { textOfBytes } from "../../base/text.ts";
import type { JsonValue } from "../../formats/exact-json.ts";
import { S2StreamReader } from "../../formats/s2-stream.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { BlockRecord } from "../backup/message-block.ts";
import { decodeSnapshotRemovals } from "../backup/nats-index.ts";
import { encodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import { ConsumerReplay } from "./consumer-replay.ts";
import { fieldsOf, type Report, UnreadableFileError } from "./import-problem.ts";
import type { Assigned, AssignedStream, Assignments } from "./inventory.ts";
import { consumerConfigOf, createdAt, jsonIn, objectIn, streamConfigOf } from "./nats-assets.ts";
import { NatsFiles, namesIn } from "./nats-files.ts";
import { asUnreadable, decompressed, NatsMessages } from "./nats-messages.ts";
import {
  attempt,
  groupsDirectory,
  type NatsConsumer,
  type NatsStore,
  type NatsStream,
  type OnProblem,
  reportOn,
  streamLabel,
} from "./nats-store.ts";
import { StreamReplay } from "./stream-replay.ts";

const metaGroup = "_meta_";

/** The first byte of a log entry. */
const operation = {
  assignStream: 0,
  assignConsumer: 1,
  removeStream: 2,
  removeConsumer: 3,
  assignCompressedConsumer: 9,
  updateStream: 11,
} as const;

/** An assignment as nats-server's JSON, with those of its consumers by name. */
interface RawStream {
  readonly json: JsonValue;
  readonly consumers: Map<string, JsonValue>;
}

const peerIdBytes = 8;
const snapshotName = /^snap\.(\d+)\.(\d+)$/;
/** The commit index, and the previous term and index. They follow the leader's ID and its term. */
const batchPositionBytes = 24;

interface LogPosition {
  readonly term: number;
  readonly index: number;
}

/** Other types change the group's membership. */
const entryType = { normal: 0, snapshot: 6 } as const;

export class NatsCluster {
  readonly peers: readonly string[] = [];
  readonly assignments: Assignments | null = null;
  readonly #store: NatsStore;
  readonly #directory: string;
  /** By account and name, separated by a space. */
  readonly #streams: Map<string, RawStream> = new Map();

  /**
   * Returns null for the store of a standalone server. Each system account that the cluster ever
   * had leaves a meta group behind. Every election writes to the log, so the current group is the
   * one with the latest entry. A server that was removed from its cluster has deleted its meta
   * group, but not the directory of its groups or its streams.
   */
  static find(store: NatsStore, onProblem: OnProblem): NatsCluster | null {
    const { disk } = store.deps;
    const directories = namesIn(disk, store.directory)
      .map((account) => `${store.directory}/${account}/${groupsDirectory}`)
      .filter((directory) => disk.exists(directory));
    const [current, ...stale] = directories
      .filter((directory) => disk.exists(`${directory}/${metaGroup}`))
      .map((directory) => ({ directory, nanos: lastWriteNanos(store, directory) }))
      .sort((one, other) => Number(other.nanos - one.nanos));
    for (const { directory, nanos } of stale) {
      const report = reportOn(directory, onProblem);
      if (nanos === 0n) {
        report(
          "error",
          "the store has several meta groups, and the age of this one is unknown: move those of earlier system accounts out of the store",
        );
      } else {
        report("warning", "this meta group of an earlier system account is ignored");
      }
    }
    const found = current?.directory ?? directories[0];
    return found === undefined ? null : new NatsCluster(store, found, onProblem);
  }

  private constructor(store: NatsStore, directory: string, onProblem: OnProblem) {
    this.#store = store;
    this.#directory = directory;
    const report = reportOn("the cluster's meta group", onProblem);
    if (!store.deps.disk.exists(`${directory}/${metaGroup}`)) {
      report(
        "warning",
        "this server has no copy of it, as after its removal from the cluster, so the other servers decide which of its streams are imported",
      );
      return;
    }
    this.peers = attempt(report, "error", () => readPeers(this.#filesOf(metaGroup))) ?? [];
    const last = attempt(report, "error", () => this.#replay());
    const streams = [...this.#streams.values()].flatMap(
      (raw) => assignedStream(raw, onProblem) ?? [],
    );
    this.assignments = last && { ...last, streams };
  }

  #filesOf(group: string): NatsFiles {
    return groupFiles(this.#store, this.#directory, group);
  }

  /** Returns the position of the last entry. */
  #replay(): LogPosition {
    let last: LogPosition = { term: 0, index: 0 };
    replayGroup(this.#filesOf(metaGroup), metaGroup, {
      snapshot: (data) => this.#load(data),
      entry: (data) => this.#apply(data[0], data.subarray(1)),
      reached: (position) => {
        last = position;
      },
    });
    return last;
  }

  #load(snapshot: Uint8Array): void {
    this.#streams.clear();
    const all =
      snapshot.length === 0
        ? []
        : jsonIn(decompressed(snapshot, this.#store.deps.s2), "its snapshot");
    for (const json of listOf(all)) {
      const consumers = listOf(at(json, "Consumers")).map(
        (one) => [textAt(one, "name"), one] as const,
      );
      this.#streams.set(keyOf(json, textAt(json, "stream", "name")), {
        json,
        consumers: new Map(consumers),
      });
    }
  }

  #apply(code: number | undefined, data: Uint8Array): void {
    const isCompressed = code === operation.assignCompressedConsumer;
    const json = objectIn(
      isCompressed ? decompressedStream(data, this.#store.deps.s2) : data,
      "a log entry",
    );
    const streamKey = keyOf(json, textAt(json, "stream", "name"));
    const consumers = this.#streams.get(keyOf(json, textAt(json, "stream")))?.consumers;
    if (code === operation.assignStream || code === operation.updateStream) {
      this.#streams.set(streamKey, {
        json,
        consumers: this.#streams.get(streamKey)?.consumers ?? new Map(),
      });
    } else if (code === operation.removeStream) {
      this.#streams.delete(streamKey);
    } else if (code === operation.assignConsumer || isCompressed) {
      consumers?.set(textAt(json, "name"), json);
    } else if (code === operation.removeConsumer) {
      consumers?.delete(textAt(json, "name"));
    } else {
      throw new UnreadableFileError(`its log has an entry of the unknown kind ${code}`);
    }
  }

  /**
   * Returns null for an unreplicated stream. It has no Raft groups, so those of its name belong to
   * an earlier stream, as on a standalone server that was once clustered.
   */
  #replicated({ account, name, description }: NatsStream): RawStream | null {
    return (description.config.replicas > 1 && this.#streams.get(`${account} ${name}`)) || null;
  }

  /**
   * A consumer's state after the entries of its Raft group, and the position of the last one. That
   * is 0 if it has no group.
   */
  replayed(
    stream: NatsStream,
    { description, state }: NatsConsumer,
    report: Report,
  ): LogPosition & Pick<NatsConsumer, "state"> {
    const { name } = description;
    const group = textAt(this.#replicated(stream)?.consumers.get(name), "group", "name");
    let last: LogPosition = { term: 0, index: 0 };
    if (group === "") {
      return { ...last, state };
    }
    const replay = new ConsumerReplay(description.config, state);
    const failure = failureOf(() =>
      replayGroup(this.#filesOf(group), group, {
        snapshot: (data) => data.length > 0 && replay.applySnapshot(data),
        entry: (data) => replay.applyEntry(data),
        reached: (position) => {
          last = position;
        },
      }),
    );
    if (failure !== null) {
      report(
        "warning",
        `the Raft group of its consumer '${name}' cannot be read to the end, so this replica may lack the latest acknowledgements: ${failure.message}`,
      );
    }
    return { ...last, state: replay.state };
  }

  /**
   * Without a current index, the blocks may contain messages that a limit had removed. The stream's
   * Raft snapshot lists those, and nats-server removes them again when it starts. A snapshot of 2.9
   * is not used, because each block's index has the same facts.
   */
  removedFrom(stream: NatsStream): SequenceSet {
    const group = textAt(this.#replicated(stream)?.json, "group", "name");
    let removed = new SequenceSet();
    if (group !== "" && stream.messages.index === null) {
      failureOf(() => {
        const { data } = readSnapshot(this.#filesOf(group), group);
        removed = decodeSnapshotRemovals(fieldsOf(data, "its snapshot"));
      });
    }
    return removed;
  }

  /**
   * Warns about a stream that the plan will not accept, unless another server's assignments are
   * more recent.
   */
  checkAssigned({ account, name }: NatsStream, report: Report): void {
    if (this.assignments !== null && !this.#streams.has(`${account} ${name}`)) {
      report(
        "warning",
        "this server's meta group does not list it, so the cluster's import may stop for a decision",
      );
    }
  }

  /** Reads a stream's Raft log. The result is empty if the stream has none. */
  logOf(stream: NatsStream, report: Report): StreamReplay {
    const group = textAt(this.#replicated(stream)?.json, "group", "name");
    const replay = new StreamReplay(this.#store.deps.s2);
    const apply = (_: LogPosition, type: number, data: Uint8Array): void => {
      if (type === entryType.normal) {
        replay.applyEntry(data);
      }
    };
    const reportLog: Report = (severity, text) => report(severity, `its Raft log: ${text}`);
    if (group !== "") {
      attempt(reportLog, "warning", () => readLog(this.#filesOf(group), group, 0, apply));
    }
    return replay;
  }
}

/** The key of a Raft log is derived with the group's name in place of an account's. */
function groupFiles(store: NatsStore, directory: string, group: string): NatsFiles {
  return new NatsFiles(store.deps, `${directory}/${group}`, group + group);
}

/** The time of the last entry in a meta group's log, or 0 if it is unknown. */
function lastWriteNanos(store: NatsStore, directory: string): bigint {
  let nanos = 0n;
  failureOf(() => {
    const log = new NatsMessages(groupFiles(store, directory, metaGroup), metaGroup);
    Array.from(
      log.read(
        () => undefined,
        () => undefined,
      ),
    );
    nanos = log.lastTimeNanos;
  });
  return nanos;
}

function assignedStream(
  { json, consumers }: RawStream,
  onProblem: OnProblem,
): AssignedStream | null {
  const [account, name] = [accountOf(json), textAt(json, "stream", "name")];
  const assignedConsumer = ([consumer, one]: readonly [string, JsonValue]): Assigned | [] =>
    attempt(reportOn(`consumer '${account} > ${name} > ${consumer}'`, onProblem), "error", () => {
      const config = consumerConfigOf(at(one, "consumer"));
      const description = {
        name: consumer,
        config,
        createdNanos: createdAt(at(one, "created")),
      };
      return {
        name: description.name,
        description: encodeConsumerDescription(description),
        created: textAt(one, "created"),
        peers: peersOf(one),
      };
    }) ?? [];
  return attempt(reportOn(streamLabel({ account, name }), onProblem), "error", () => {
    const config = streamConfigOf(at(json, "stream"));
    const description = encodeStreamDescription({
      config,
      createdNanos: createdAt(at(json, "created")),
    });
    return {
      account,
      name: config.name,
      description,
      created: textAt(json, "created"),
      peers: peersOf(json),
      consumers: [...consumers].flatMap(assignedConsumer),
    };
  });
}

function accountOf(assignment: JsonValue): string {
  return textAt(assignment, "client", "svc") || textAt(assignment, "client", "acc");
}

function keyOf(assignment: JsonValue, stream: string): string {
  return `${accountOf(assignment)} ${stream}`;
}

function peersOf(assignment: JsonValue): readonly string[] {
  return listOf(at(assignment, "group", "peers")).filter((peer) => typeof peer === "string");
}

function at(json: JsonValue | undefined, ...path: readonly string[]): JsonValue | undefined {
  return path.reduce((value, key) => (value instanceof Map ? value.get(key) : undefined), json);
}

function textAt(json: JsonValue | undefined, ...path: readonly string[]): string {
  const value = at(json, ...path);
  return typeof value === "string" ? value : "";
}

function listOf(json: JsonValue | undefined): readonly JsonValue[] {
  return Array.isArray(json) ? json : [];
}

function decompressedStream(bytes: Uint8Array, s2: S2Codec): Uint8Array {
  const parts: Uint8Array[] = [];
  asUnreadable(() => new S2StreamReader((part) => parts.push(part), s2).write(bytes));
  return concatBytes(parts);
}

/**
 * Reads the files of one Raft group of nats-server: its peers, its latest snapshot and the entries
 * of its log. Every function throws ServerError if a file cannot be read.
 */
function readPeers(files: NatsFiles): readonly string[] {
  const reader = fieldsOf(files.read("peers.idx"), "peers.idx");
  reader.skip(4);
  const peers = new Set<string>();
  for (let left = reader.fixed(4); left > 0; left--) {
    peers.add(textOfBytes(reader.take(peerIdBytes)));
  }
  return [...peers];
}

/** Without a snapshot, the index is 0 and the data is empty. */
function readSnapshot(
  files: NatsFiles,
  group: string,
): LogPosition & { readonly data: Uint8Array } {
  const [latest] = files
    .list("snapshots")
    .flatMap((name) => {
      const [, term, index] = snapshotName.exec(name) ?? [];
      return term === undefined ? [] : { name, term: Number(term), index: Number(index) };
    })
    .sort((one, other) => other.term - one.term || other.index - one.index);
  if (latest === undefined) {
    return { term: 0, index: 0, data: new Uint8Array(0) };
  }
  const reader = fieldsOf(files.readChecked(`snapshots/${latest.name}`, group), latest.name);
  const [term, index] = [reader.fixed(8), reader.fixed(8)];
  reader.skip(reader.fixed(4));
  return { term, index, data: reader.rest() };
}

interface GroupVisitor {
  snapshot(data: Uint8Array): void;
  entry(data: Uint8Array): void;
  /** Called after each snapshot and entry. */
  reached(position: LogPosition): void;
}

/** Visits the latest snapshot, whose data is empty if there is none, and the entries after it. */
function replayGroup(files: NatsFiles, group: string, visitor: GroupVisitor): void {
  const { data: snapshot, ...start } = readSnapshot(files, group);
  let { index } = start;
  visitor.snapshot(snapshot);
  visitor.reached(start);
  readLog(files, group, index, (position, type, data) => {
    if (position.index > index + 1) {
      throw new UnreadableFileError(`its log lacks the entries after ${index}`);
    }
    index = position.index;
    if (type === entryType.snapshot) {
      visitor.snapshot(data);
    } else if (type === entryType.normal) {
      visitor.entry(data);
    }
    visitor.reached(position);
  });
}

/** Visits the entries after the index `after`. Several entries may share an index. */
function readLog(
  files: NatsFiles,
  group: string,
  after: number,
  visit: (position: LogPosition, type: number, data: Uint8Array) => void,
): void {
  const report: Report = (severity, text) => {
    if (severity === "error") {
      throw new UnreadableFileError(text);
    }
  };
  const visitBatch = ({ sequence, bytes, bodyStart, bodyLength }: BlockRecord): void => {
    const reader = fieldsOf(bytes.subarray(bodyStart, bodyStart + bodyLength), `entry ${sequence}`);
    reader.skip(peerIdBytes);
    const position = { term: reader.fixed(8), index: sequence };
    reader.skip(batchPositionBytes);
    for (let left = sequence > after ? reader.fixed(2) : 0; left > 0; left--) {
      const entry = reader.take(reader.fixed(4));
      visit(position, entry[0] ?? -1, entry.subarray(1));
    }
  };
  Array.from(new NatsMessages(files, group).read(visitBatch, report));
}
