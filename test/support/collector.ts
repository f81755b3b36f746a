// Forces a garbage collection when the test process has grown. All test files run in one process,
// and the collector counts the address space reserved by WASM memories as used, so it would let
// gigabytes of garbage accumulate.

import { afterEach } from "bun:test";

const growthBytes = 512 * 1024 * 1024;
let smallestBytes: number = process.memoryUsage.rss();

/** Called after each test. A test with many simulation runs also calls it between runs. */
export function collectWhenGrown(): void {
  const bytes = process.memoryUsage.rss();
  smallestBytes = Math.min(smallestBytes, bytes);
  if (bytes > smallestBytes + growthBytes) {
    Bun.gc(true);
    smallestBytes = process.memoryUsage.rss();
  }
}

afterEach(collectWhenGrown);
