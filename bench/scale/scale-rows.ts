// Defines the rows of the scale benchmarks, each of which gets an empty store directory.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ServerProcess } from "../../test/support/server-process.ts";
import type { Figures, Row } from "../support/harness.ts";

export interface ScaleRow {
  readonly name: string;
  /** Starts the server with its store in the given directory, and measures it. */
  readonly measure: (command: readonly string[], store: string) => Promise<Figures>;
}

/** Starts a server with JetStream. */
export function serve(command: readonly string[], store: string): Promise<ServerProcess> {
  return ServerProcess.start({ command, flags: ["-js", "-sd", store] });
}

export function withStore({ name, measure }: ScaleRow): Row {
  return {
    name,
    async measure({ command }): Promise<Figures> {
      const store = mkdtempSync(join(tmpdir(), "midge-scale-"));
      try {
        return await measure(command, store);
      } finally {
        rmSync(store, { recursive: true, force: true });
      }
    },
  };
}
