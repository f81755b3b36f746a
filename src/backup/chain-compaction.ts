// Rewrites the blocks of a stream so that they have only the messages of the remaining points, and
// merges the small blocks that frequent increments leave.

import { SequenceSet } from "../base/sequence-set.ts";
import { backupError } from "./backup-deps.ts";
import type { BackupDirectory, Point } from "./backup-directory.ts";
import { readLiveChange, readLiveSet } from "./live-sets.ts";
import { type Blob, type Block, blobKey, type SavedStream } from "./manifest.ts";
import { BlockWriter, maxBlockBytes, readEntries } from "./message-blocks.ts";
import type { Packs } from "./packs.ts";

/** Adjacent blocks below this size are merged. */
const minBlockBytes: number = maxBlockBytes / 8;

/** What the points use of one full copy of a stream and its increments. Blobs are stored by key. */
export interface Chain {
  readonly stream: string;
  /** The sequences that are live in any point. */
  readonly needed: SequenceSet;
  readonly blocks: Map<string, Block>;
  /** The live sets and consumers. */
  readonly stateBlobs: Map<string, Blob>;
  /** The live set of the point that was added last. */
  live: readonly Blob[];
}

/** `points` are in order. The result is keyed by chain id. */
export function chainsOf(
  directory: BackupDirectory,
  points: readonly Point[],
): ReadonlyMap<string, Chain> {
  const chains = new Map<string, Chain>();
  for (const point of points) {
    for (const saved of directory.read(point).streams) {
      const chain = chains.getOrInsertComputed(saved.chain, () => ({
        stream: saved.name,
        needed: new SequenceSet(),
        blocks: new Map(),
        stateBlobs: new Map(),
        live: [],
      }));
      addPoint(directory.packs, chain, saved);
    }
  }
  return chains;
}

function addPoint(packs: Packs, chain: Chain, { live, consumers, blocks }: SavedStream): void {
  const need = (first: number, last: number): undefined => void chain.needed.addRange(first, last);
  const [change, ...further] = live.slice(chain.live.length);
  const isContinued = chain.live.every((blob, at) => blob.hash === live[at]?.hash);
  if (!isContinued || further.length > 0) {
    readLiveSet(packs, live).eachRun(need);
  } else if (change !== undefined) {
    readLiveChange(packs, change, () => undefined, need);
  }
  chain.live = live;
  for (const blob of consumers === null ? live : [...live, consumers]) {
    chain.stateBlobs.set(blobKey(blob), blob);
  }
  for (const block of blocks) {
    if (block.last > (chain.blocks.get(blobKey(block))?.last ?? 0)) {
      chain.blocks.set(blobKey(block), block);
    }
  }
}

/**
 * Returns blocks with exactly the needed messages. The former blocks overlap if a prune was
 * interrupted between two manifests. Throws ServerError.
 */
export function compactChain({ packs, deps }: BackupDirectory, chain: Chain): readonly Block[] {
  const { needed, stream } = chain;
  const former = [...chain.blocks.values()]
    .filter(({ first, last }) => needed.countBetween(first, last) > 0)
    .sort((one, other) => one.first - other.first);
  const isSmall = (at: number): boolean => (former[at]?.size ?? minBlockBytes) < minBlockBytes;
  const writer = new BlockWriter(packs);
  let done = 0;
  for (const [at, block] of former.entries()) {
    const isMerged = isSmall(at) && (isSmall(at - 1) || isSmall(at + 1));
    const isAllNeeded = needed.countBetween(block.first, block.last) === block.count;
    if (isAllNeeded && block.first > done && !isMerged) {
      writer.flush();
      writer.blocks.push(block);
    } else {
      for (const message of readEntries(packs, block)) {
        const { sequence } = message;
        if (sequence > done && sequence <= block.last && needed.has(sequence)) {
          writer.add(message);
        }
      }
      deps.progress(`rewriting ${stream}`, packs.addedBytes);
    }
    done = Math.max(done, block.last);
  }
  writer.flush();
  if (writer.blocks.reduce((sum, { count }) => sum + count, 0) !== needed.size) {
    throw backupError(`the points of stream ${stream} do not match its files`);
  }
  return writer.blocks;
}
