// Requests full garbage collections that run beside the program. The runtime has no call for that,
// but WebKit starts one whenever a new WASM memory brings their number to half of its limit. This
// class therefore keeps empty memories, each of which takes address space and about 8 KiB.

import { isAheadOfTime } from "./build-kind.ts";
import { kernelText } from "./system/kernel-files.ts";

/** WebKit's limit on WASM memories with guard pages. Each reserves 4 GiB of address space. */
const maxFastMemories: number = isAheadOfTime ? 4096 : 8;
/**
 * The kept memories, the fabric's memory and one new memory add up to half of the limit, which
 * starts a collection.
 */
const keptMemories: number = maxFastMemories / 2 - 2;
const maxNewMemoriesPerTurn = 64;
/**
 * Thousands of memories are reserved only after a blocking collection has taken longer than this.
 */
const maxBlockingMillis = 15;
/**
 * The live objects must also exceed this size. If a smaller heap took that long, the process was
 * waiting for a CPU, and the memories would use more RAM than the heap.
 */
const smallHeapBytes = 12 * 1024 * 1024;

export class BackgroundCollector {
  readonly #kept: WebAssembly.Memory[] = [];
  #mode: "blocking" | "reserving" | "concurrent";

  constructor(beginsBlocking: boolean = isAheadOfTime) {
    this.#mode = beginsBlocking ? "blocking" : "concurrent";
  }

  collect(): void {
    if (this.#mode === "blocking") {
      this.#collectBlocking();
    } else if (this.#mode === "concurrent") {
      this.#reserveAndCollect();
    }
  }

  #collectBlocking(): void {
    const startMillis = performance.now();
    Bun.gc(true);
    const wasSlow = performance.now() - startMillis > maxBlockingMillis;
    if (wasSlow && isHeapLarge() && isAddressSpaceFree()) {
      this.#mode = "concurrent";
    }
  }

  #reserveAndCollect(): void {
    this.#mode = "concurrent";
    try {
      const wanted = Math.min(keptMemories, this.#kept.length + maxNewMemoriesPerTurn);
      while (this.#kept.length < wanted) {
        this.#kept.push(emptyMemory());
      }
      if (wanted < keptMemories) {
        this.#mode = "reserving";
        setImmediate(() => this.#reserveAndCollect());
      } else {
        emptyMemory();
      }
    } catch {
      // The process has no address space left for another WASM memory, possibly because of
      // uncollected garbage.
      Bun.gc(true);
    }
  }
}

function emptyMemory(): WebAssembly.Memory {
  return new WebAssembly.Memory({ initial: 0, maximum: 1 });
}

/** Only accurate directly after a full collection. */
function isHeapLarge(): boolean {
  try {
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed - external > smallHeapBytes;
  } catch {
    // The call needs a file descriptor. The next slow collection asks again.
    return false;
  }
}

/** Whether reserved address space counts towards no limit of the process or the system. */
function isAddressSpaceFree(): boolean {
  const limits = kernelText("/proc/self/limits");
  const overcommit = kernelText("/proc/sys/vm/overcommit_memory");
  const strictOvercommit = 2;
  return (
    /^Max address space +unlimited/m.test(limits) &&
    /^Max data size +unlimited/m.test(limits) &&
    overcommit !== "" &&
    Number(overcommit) !== strictOvercommit
  );
}
