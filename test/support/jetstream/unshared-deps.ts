// Provides the dependencies for batches and origins to a test stream that shares them with no other
// stream.

import { MemoryJournal } from "../../../src/jetstream/store/memory/memory-stores.ts";
import type { StreamDeps } from "../../../src/jetstream/stream/stream-deps.ts";

export function unsharedDeps(): Pick<StreamDeps, "batchTotals" | "hashOf" | "openOrigins"> {
  return {
    batchTotals: { atomic: 0, fast: 0 },
    hashOf: () => "HASHHASH",
    openOrigins: () => new MemoryJournal({ keeps: false, recovered: null, onWritten: () => {} }),
  };
}
