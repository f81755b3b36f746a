// Runs as a separate process for bun-memory.test.ts. The test process is allowed more WASM memories
// than a normal program, and contains garbage from other tests.

import { BunMemory } from "../../../src/host/bun-memory.ts";

const memory = new BunMemory();

/** Reports when objects that survived two collections are freed while the program keeps running. */
async function collectInBackground(): Promise<void> {
  // A real server also has a large WASM memory.
  const fabric = new WebAssembly.Memory({ initial: 1, maximum: 1 });
  const { promise, resolve } = Promise.withResolvers<string>();
  // A stale value on the stack may keep some of the objects alive.
  const registry = new FinalizationRegistry<number>((group) => group === 0 && resolve("freed"));
  const old: ({ readonly at: number } | null)[] = Array.from({ length: 1000 }, (_, at) => ({ at }));
  for (const one of old) {
    registry.register(one ?? {}, (one?.at ?? 0) % 100);
  }
  // Promote the objects, so that minor collections no longer examine them.
  memory.collect();
  memory.collect();
  old.fill(null);
  memory.collectInBackground();
  // Bun does not wake up by itself to report the collection.
  const awake = setInterval(() => undefined, 10);
  process.stdout.write(`${await promise}, ${fabric.buffer.byteLength}\n`);
  clearInterval(awake);
}

/** Exhausts the address space for WASM memories, and then collects garbage. */
function collectWithoutAddresses(): void {
  const all: WebAssembly.Memory[] = [];
  for (const pages of [65_535, 1024, 1]) {
    try {
      for (;;) {
        all.push(new WebAssembly.Memory({ initial: pages, maximum: pages }));
      }
    } catch (fault) {
      process.stdout.write(`${fault instanceof RangeError ? "full" : fault}\n`);
    }
  }
  new BunMemory().collectInBackground();
  process.stdout.write(`collected beside ${all.length > 0 ? "many" : "none"}\n`);
}

await collectInBackground();
collectWithoutAddresses();
