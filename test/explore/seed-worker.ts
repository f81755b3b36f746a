// Runs seeds in a child process, so that a seed that hangs or crashes is an ordinary failure. The
// child runs the same script as its parent.

import { inspect } from "node:util";
import type { Kind } from "./kind.ts";

const grownBytes = 512 * 1024 * 1024;

interface Request {
  readonly name: string;
  readonly seed: number;
}

interface Reply {
  readonly failure: string | null;
}

/** The child's side. */
export function serveSeeds(kinds: readonly Kind[]): void {
  let minBytes = process.memoryUsage.rss();
  // The parent replaces this process after a failure, so the variable is never reset.
  let failure: string | null = null;
  const fail = (thrown: unknown): void => {
    failure ??= inspect(thrown, { maxStringLength: null });
  };
  process.on("unhandledRejection", fail);
  process.on("uncaughtException", fail);
  process.on("message", async (message) => {
    const { name, seed } = message as Request;
    try {
      await kinds.find((kind) => kind.name === name)?.run(seed);
    } catch (thrown) {
      fail(thrown);
    }
    // The collector counts the space reserved by WASM memories as used, and would run too late.
    if (process.memoryUsage.rss() > minBytes + grownBytes) {
      Bun.gc(true);
      minBytes = process.memoryUsage.rss();
    }
    // The runtime reports unhandled rejections before it runs the timer.
    setTimeout(() => process.send?.({ failure } satisfies Reply), 0);
  });
}

export class SeedWorker implements Disposable {
  #child: Bun.Subprocess | null = null;
  #outcome = Promise.withResolvers<string | null>();

  /** Returns the description of the failure, or null if the seed passed. */
  async run(request: Request, maxMillis: number): Promise<string | null> {
    this.#outcome = Promise.withResolvers();
    this.#child ??= this.#spawn();
    this.#child.send(request);
    const { promise, resolve } = this.#outcome;
    const timer = setTimeout(resolve, maxMillis, `no result within ${maxMillis / 1000} s`);
    const failure = await promise;
    clearTimeout(timer);
    if (failure !== null) {
      // The run may still be active, or may have left global state behind.
      this[Symbol.dispose]();
    }
    return failure;
  }

  #spawn(): Bun.Subprocess {
    // These variables would change what a seed does, so that its command would not repeat it.
    const { MIDGE_SEED: _only, MIDGE_FIRST_SEED: _first, ...env } = process.env;
    return Bun.spawn([process.execPath, "--no-orphans", Bun.main, "--worker"], {
      env: { BUN_JSC_maxNumWasmFastMemories: "256", ...env },
      stdio: ["ignore", "inherit", "inherit"],
      ipc: ({ failure }: Reply, child) => {
        if (child === this.#child) {
          this.#outcome.resolve(failure);
        }
      },
      onExit: (child) => {
        if (child === this.#child) {
          this.#outcome.resolve(`the process ended with ${child.signalCode ?? child.exitCode}`);
        }
      },
    });
  }

  [Symbol.dispose](): void {
    this.#child?.kill("SIGKILL");
    this.#child = null;
  }
}
