// Runs inside a server. On SIGWINCH it drops objects that only a full collection frees, makes
// the process grow, and reports on stderr when they have been freed.

const growthBytes = 64 * 1024 * 1024;
const kept: unknown[] = [];
let round = 0;

const registry = new FinalizationRegistry<number>((freedRound) => {
  process.stderr.write(`freed the garbage of round ${freedRound}\n`);
});

process.on("SIGWINCH", () => {
  round++;
  // A blocking collection of this many objects is slow.
  kept.push(Array.from({ length: 400_000 }, (_, at) => ({ inner: { at } })));
  // A stale value on the stack may keep some of the objects alive.
  const garbage: (object | null)[] = Array.from({ length: 20 }, () => ({}));
  for (const object of garbage) {
    registry.register(object ?? {}, round);
  }
  Bun.gc(true);
  garbage.fill(null);
  kept.push(new Uint8Array(growthBytes).fill(1));
});
