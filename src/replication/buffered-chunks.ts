// Buffers the snapshot chunks that arrive while the disk's queue is stalled. Written at once, they
// would fill that queue, which then blocks the event loop. A buffered chunk is not confirmed, so
// its sender pauses, and its transfer times out if the stall lasts.

import type { Timers } from "../ports/timers.ts";
import type { AwaitedQueue } from "../storage/file/group-commit.ts";
import type { ChunkRequest, SnapshotChunk, SnapshotRequest, SnapshotStatus } from "./frame.ts";

/**
 * The snapshot chunks that wait for a stalled disk. A transfer that loses a further one resumes
 * later.
 */
const maxBufferedChunkBytes = 32 * 1024 * 1024;
/** The cost of buffering a chunk, beside its data. */
const chunkOverheadBytes = 1024;

export type SnapshotItem = ChunkRequest | SnapshotRequest | SnapshotChunk | SnapshotStatus;
type Deliver = (item: SnapshotItem) => void;

interface BufferedChunksDeps {
  readonly disk: { readonly queue?: AwaitedQueue | undefined };
  readonly timers: Pick<Timers, "scheduler">;
}

export class BufferedChunks {
  readonly #deps: BufferedChunksDeps;
  readonly #buffered: { readonly chunk: SnapshotChunk; readonly deliver: Deliver }[] = [];
  #bytes = 0;

  constructor(deps: BufferedChunksDeps) {
    this.#deps = deps;
  }

  pass(item: SnapshotItem, deliver: Deliver): void {
    const isBuffering = this.#buffered.length > 0;
    if (item.kind === "chunk" && (isBuffering || this.#deps.disk.queue?.isStalled === true)) {
      if (this.#bytes < maxBufferedChunkBytes) {
        this.#buffered.push({ chunk: { ...item, bytes: item.bytes.slice() }, deliver });
        this.#bytes += item.bytes.length + chunkOverheadBytes;
      }
      if (!isBuffering) {
        this.#release();
      }
    } else if (!(isBuffering && item.kind === "snapshotStatus")) {
      // A status that overtook the buffered chunks would report them as lost.
      deliver(item);
    }
  }

  readonly #release = (): void => {
    const { disk, timers } = this.#deps;
    if (disk.queue?.isStalled === true) {
      disk.queue.whenWritten(this.#release);
      return;
    }
    const next = this.#buffered.shift();
    if (this.#buffered.length > 0) {
      timers.scheduler.replication.addOnce("snapshot", this.#release);
    }
    if (next !== undefined) {
      this.#bytes -= next.chunk.bytes.length + chunkOverheadBytes;
      next.deliver(next.chunk);
    }
  };
}
