// Reads the files of one Raft group of nats-server: its peers, its latest snapshot and the entries of its log. Every function throws
// ServerError if a file cannot be read.

import { byteTextAt } from "../../base/byte-text.ts";
import type { BlockRecord } from "../backup/message-block.ts";
import { fieldsOf, type Report, UnreadableFileError } from "./import-problem.ts";
import type { NatsFiles } from "./nats-files.ts";
import { NatsMessages } from "./nats-messages.ts";

const peerIdBytes = 8;
const snapshotName = /^snap\.(\d+)\.(\d+)$/;
/** The leader's ID, its term, the commit index, and the previous term and index. */
const batchHeadBytes = 40;

/** Other types change the group's membership. */
export const entryType = { normal: 0, snapshot: 6 } as const;

export function readPeers(files: NatsFiles): readonly string[] {
  const reader = fieldsOf(files.read("peers.idx"), "peers.idx");
  reader.skip(4);
  const peers = new Set<string>();
  for (let left = reader.fixed(4); left > 0; left--) {
    peers.add(byteTextAt(reader.take(peerIdBytes), 0, peerIdBytes));
  }
  return [...peers];
}

/** Without a snapshot, the index is 0 and the data is empty. */
export function readSnapshot(
  files: NatsFiles,
  group: string,
): { readonly index: number; readonly data: Uint8Array } {
  const [latest] = files
    .list("snapshots")
    .flatMap((name) => {
      const [, term, index] = snapshotName.exec(name) ?? [];
      return term === undefined ? [] : { name, term: Number(term), index: Number(index) };
    })
    .sort((one, other) => other.term - one.term || other.index - one.index);
  if (latest === undefined) {
    return { index: 0, data: new Uint8Array(0) };
  }
  const reader = fieldsOf(files.readChecked(`snapshots/${latest.name}`, group), latest.name);
  reader.skip(8);
  const index = reader.fixed(8);
  reader.skip(reader.fixed(4));
  return { index, data: reader.rest() };
}

/** Visits the entries after the index `after`. Several entries may share an index. */
export function readLog(
  files: NatsFiles,
  group: string,
  after: number,
  visit: (index: number, type: number, data: Uint8Array) => void,
): void {
  const report: Report = (severity, text) => {
    if (severity === "error") {
      throw new UnreadableFileError(text);
    }
  };
  const visitBatch = ({ sequence, bytes, bodyStart, bodyLength }: BlockRecord): void => {
    const reader = fieldsOf(bytes.subarray(bodyStart, bodyStart + bodyLength), `entry ${sequence}`);
    reader.skip(batchHeadBytes);
    for (let left = sequence > after ? reader.fixed(2) : 0; left > 0; left--) {
      const entry = reader.take(reader.fixed(4));
      visit(sequence, entry[0] ?? -1, entry.subarray(1));
    }
  };
  Array.from(new NatsMessages(files, group).read(visitBatch, report));
}
