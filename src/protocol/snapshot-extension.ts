// Defines Midge's extension of `STREAM.SNAPSHOT`, with which `midge backup` transfers only the new
// messages of a stream. It uses headers, because nats-server rejects an unknown field of the
// request but ignores a header. See docs/internals/backups.md.

export const snapshotHeaders = {
  /** A sequence. The archive has only the later messages, and ends with the trailer. */
  after: "Midge-Snapshot-After",
  /**
   * The archive has no messages. The stream keeps its acknowledged messages while the client is
   * subscribed to the deliver subject, for a limited time.
   */
  pause: "Midge-Snapshot-Pause",
  /** The deliver subject of an earlier pause, which ends with this archive. */
  resume: "Midge-Snapshot-Resume",
} as const;

/** The reply has this field if the server has understood the headers. */
export const snapshotExtensionField = "midge_trailer";

export const archiveEntryNames = {
  state: "state.json",
  consumerPrefix: "consumers/",
  /** In the trailer: the sequences that have a message, as runs. It may be repeated. */
  live: "midge/live",
  /** The last entry of the trailer. */
  capture: "midge/capture.json",
  /** The trailer of a standard backup: the positions in the sources after its last message. */
  origins: "midge/origins.json",
} as const;

export interface AnchorMessage {
  readonly sequence: number;
  readonly timeNanos: bigint;
  readonly headerLength: number;
  readonly bodyLength: number;
}

/**
 * Identifies a message without its content, which may be large or remote. A stream that was set
 * back and has reused the sequence has another timestamp there.
 */
export function anchorOf({ sequence, timeNanos, headerLength, bodyLength }: AnchorMessage): string {
  return `${sequence} ${timeNanos} ${headerLength} ${bodyLength}`;
}
