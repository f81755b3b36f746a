// Finds the chunk of an object that contains a byte, without transferring the chunks before it.

import { headerValue } from "../protocol/headers.ts";
import type { Call } from "./call.ts";
import { HttpFailure } from "./http-failure.ts";
import { getFromLeader } from "./jetstream-api.ts";
import { StreamReader } from "./stream-reader.ts";

/** Reading this many chunks too many is cheaper than another step of the search. */
const maxSkippedChunks = 4;

export const damaged: HttpFailure = new HttpFailure(
  502,
  "the object is damaged, or was replaced during the download",
);

export interface Chunks {
  readonly stream: string;
  readonly subject: string;
  readonly size: number;
  readonly count: number;
  /** 0 if the writer did not record it. */
  readonly maxChunkBytes: number;
}

export interface ChunkPosition {
  /** The chunk is the object's first one at or after this sequence. */
  readonly sequence: number;
  readonly index: number;
  /** The position of its first byte in the object. */
  readonly offset: number;
}

export const firstChunk: ChunkPosition = { sequence: 1, index: 0, offset: 0 };

/** Returns the chunk that contains `offset`, or one shortly before it. */
export async function findChunk(
  call: Call,
  chunks: Chunks,
  offset: number,
): Promise<ChunkPosition> {
  const { stream, subject, size, count, maxChunkBytes } = chunks;
  if (offset <= maxSkippedChunks * maxChunkBytes) {
    return firstChunk;
  }
  const last = await getFromLeader(call, stream, { last_by_subj: subject });
  if (last === null) {
    throw damaged;
  }
  // No chunk exceeds the maximum, so this sum proves that all but the last are full.
  const isUniform = count > 1 && (count - 1) * maxChunkBytes + last.payload.length === size;
  return isUniform
    ? bisect(call, chunks, Math.floor(offset / maxChunkBytes), last.sequence)
    : addUpSizes(call, chunks, offset);
}

/** The first guess is right unless other objects were uploaded at the same time. */
async function bisect(
  call: Call,
  { stream, subject, count, maxChunkBytes }: Chunks,
  wanted: number,
  lastSequence: number,
): Promise<ChunkPosition> {
  const indexAt = async (start: number): Promise<number> =>
    count - (await StreamReader.count(call, { stream, filters: [subject], start }));
  // Indexes are counted from the end, so a missing chunk would shift them.
  if ((await indexAt(1)) !== 0) {
    throw damaged;
  }
  let [low, high] = [1, lastSequence - (count - 1 - wanted)];
  for (let sequence = high; low <= high; sequence = Math.floor((low + high) / 2)) {
    const index = await indexAt(sequence);
    if (index > wanted) {
      high = sequence - (index - wanted);
    } else if (index < wanted - maxSkippedChunks) {
      low = sequence + (wanted - index);
    } else {
      return { sequence, index, offset: index * maxChunkBytes };
    }
  }
  throw damaged;
}

/** Some clients store a short chunk whenever their source returns fewer bytes. */
async function addUpSizes(
  call: Call,
  { stream, subject }: Chunks,
  wanted: number,
): Promise<ChunkPosition> {
  const selection = { stream, filters: [subject], start: 1, isHeadersOnly: true };
  let [index, offset] = [0, 0];
  for await (const { header, sequence } of StreamReader.readAll(call, selection)) {
    const end = offset + Number(headerValue(header, "Nats-Msg-Size"));
    if (end > wanted) {
      return { sequence, index, offset };
    }
    [index, offset] = [index + 1, end];
  }
  throw damaged;
}
