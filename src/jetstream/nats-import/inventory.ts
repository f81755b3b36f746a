// Defines what each server of a cluster advertises about the nats-server store that it imported.
// All servers derive the same plan from the same inventories.

import { plural } from "../../base/plural.ts";
import {
  appendedList,
  bytes,
  type Codec,
  configuredName,
  flag,
  list,
  nullable,
  number,
  record,
  text,
} from "../codec.ts";
import type { Checkpoint } from "./message-digest.ts";
import type { EncodedConsumer } from "./stream-writer.ts";

export interface FoundConsumer extends EncodedConsumer {
  /** The term and index of the last entry of its Raft group on this server; 0 if it has none. */
  readonly logTerm: number;
  readonly logIndex: number;
  readonly deliveries: number;
  readonly deliveredSequence: number;
  /** The number of unacknowledged messages. */
  readonly pending: number;
}

interface Content {
  /** As the stream's state reports them. */
  readonly bytes: number;
  readonly checkpoints: readonly Checkpoint[];
}

/** One server's replica of a stream. */
export interface FoundStream extends Content {
  readonly account: string;
  readonly name: string;
  readonly description: Uint8Array;
  readonly lastSequence: number;
  readonly messages: number;
  /** The number of later messages that are only in its Raft log. */
  readonly unstoredMessages: number;
  /** Some of its messages could not be read. */
  readonly isDamaged: boolean;
  readonly consumers: readonly FoundConsumer[];
}

/** A stream or consumer according to nats-server's meta group. */
export interface Assigned {
  readonly name: string;
  readonly description: Uint8Array;
  /**
   * The creation time as nats-server wrote it. It distinguishes an asset from a deleted one of the
   * same name.
   */
  readonly created: string;
  /** nats-server's IDs of the servers that have its replicas. */
  readonly peers: readonly string[];
}

export interface AssignedStream extends Assigned {
  readonly account: string;
  readonly consumers: readonly Assigned[];
}

export interface Assignments {
  /**
   * The term and index of the last entry of the meta group that they reflect. It may never have
   * been committed.
   */
  readonly term: number;
  readonly index: number;
  readonly streams: readonly AssignedStream[];
}

export interface Inventory {
  /**
   * nats-server's IDs of all servers of the meta group. Empty if this server's copy of the list is
   * missing or unreadable.
   */
  readonly peers: readonly string[];
  /** Null if this server's copy of the meta group's state is unreadable. */
  readonly assignments: Assignments | null;
  readonly streams: readonly FoundStream[];
}

/**
 * Orders the most recent state of the meta group first. A deposed leader may have the longest log,
 * so the term decides.
 */
export function byRecency(
  { assignments: one }: Inventory,
  { assignments: other }: Inventory,
): number {
  return (other?.term ?? -1) - (one?.term ?? -1) || (other?.index ?? 0) - (one?.index ?? 0);
}

export const emptyInventory: Inventory = { peers: [], assignments: null, streams: [] };

const assignedFields = {
  name: text<string>(),
  description: bytes,
  created: text<string>(),
  peers: list(text<string>()),
};

interface StoredStream extends Omit<FoundStream, keyof Content | "consumers" | "unstoredMessages"> {
  readonly consumers: readonly Omit<FoundConsumer, "logTerm">[];
}

interface StoredInventory extends Pick<Inventory, "peers"> {
  readonly assignments: Omit<Assignments, "term"> | null;
  readonly streams: readonly StoredStream[];
  /** One for each stream. Release 1.0.0 did not write them. */
  readonly contents: readonly Content[];
  /**
   * The term of the assignments, and then those of all consumers in order. Release 1.0.0 did not
   * write them.
   */
  readonly terms: readonly number[];
  /** One for each stream. Earlier releases did not write them. */
  readonly unstored: readonly number[];
}

const storedCodec = record<StoredInventory>({
  peers: list(text()),
  assignments: nullable(
    record<Omit<Assignments, "term">>({
      index: number,
      streams: list(
        record<AssignedStream>({
          ...assignedFields,
          account: configuredName,
          consumers: list(record<Assigned>(assignedFields)),
        }),
      ),
    }),
  ),
  streams: list(
    record<StoredStream>({
      account: configuredName,
      name: text(),
      description: bytes,
      lastSequence: number,
      messages: number,
      isDamaged: flag,
      consumers: list(
        record<Omit<FoundConsumer, "logTerm">>({
          name: text(),
          description: bytes,
          snapshot: nullable(bytes),
          logIndex: number,
          deliveries: number,
          deliveredSequence: number,
          pending: number,
        }),
      ),
    }),
  ),
  contents: appendedList(
    record<Content>({
      bytes: number,
      checkpoints: list(record<Checkpoint>({ sequence: number, messages: number, sum: number })),
    }),
  ),
  terms: appendedList(number),
  unstored: appendedList(number),
});

export const inventoryCodec: Codec<Inventory> = {
  write: (writer, value) => {
    const ofConsumers = value.streams.flatMap(({ consumers }) =>
      consumers.map((one) => one.logTerm),
    );
    const terms = [value.assignments?.term ?? 0].concat(ofConsumers);
    const unstored = value.streams.map((one) => one.unstoredMessages);
    storedCodec.write(writer, { ...value, contents: value.streams, terms, unstored });
  },
  read: (reader) => {
    const { peers, assignments, streams, contents, terms, unstored } = storedCodec.read(reader);
    let termAt = 1;
    const unknown = { bytes: 0, checkpoints: [] };
    return {
      peers,
      assignments: assignments && { ...assignments, term: terms[0] ?? 0 },
      streams: streams.map((one, at) => ({
        ...one,
        ...(contents[at] ?? unknown),
        unstoredMessages: unstored[at] ?? 0,
        consumers: one.consumers.map((found) => ({ ...found, logTerm: terms[termAt++] ?? 0 })),
      })),
    };
  },
};

/** The numbers that are tried in place of a number in a server's name. */
const maxServerNumber = 100;
const maxNamedStreams = 3;

/**
 * nats-server stores only peer IDs, which are hashes of server names. This recovers the names that
 * are among `hints`, or that differ from a hint only in its last number, as in nats-0, nats-1 and
 * nats-2. The result is keyed by peer ID.
 */
export function namesByPeer(
  hints: readonly string[],
  hashOf: (name: string) => string,
): ReadonlyMap<string, string> {
  const names = new Set(hints);
  for (const hint of hints) {
    const last = [...hint.matchAll(/\d+/g)].at(-1);
    for (let at = 0; last !== undefined && at < maxServerNumber; at++) {
      const [before, after] = [hint.slice(0, last.index), hint.slice(last.index + last[0].length)];
      names.add(before + at + after);
      names.add(before + `${at}`.padStart(last[0].length, "0") + after);
    }
  }
  return new Map([...names].map((name) => [hashOf(name), name]));
}

/**
 * Identifies a server for the operator by its name, if that is known, and by the streams that it
 * had.
 */
export function describePeer(
  peer: string,
  names: ReadonlyMap<string, string>,
  assignments: Assignments | null,
): string {
  const found = assignments?.streams.filter(({ peers }) => peers.includes(peer)) ?? [];
  const only = found.filter(({ peers }) => peers.length === 1);
  const named = only.slice(0, maxNamedStreams).map(({ account, name }) => `'${account} > ${name}'`);
  const more = only.length > named.length ? ` and ${only.length - named.length} more` : "";
  const unique = only.length === 0 ? "" : `, the only replica of ${named.join(", ")}${more}`;
  const streams = assignments === null ? "" : `, ${plural(found.length, "stream")}${unique}`;
  return `${names.get(peer) ?? "a server of unknown name"} (peer ID ${peer}${streams})`;
}
