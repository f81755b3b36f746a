// Runs the programs in examples/. MIDGE_EXAMPLES selects a copy beside an installed package.

import assert from "node:assert/strict";
import { resolve } from "node:path";

const cwd = process.env["MIDGE_EXAMPLES"] ?? resolve(import.meta.dir, "../../examples");
const timeout = 150_000;

/** Returns the lines that a command prints, and throws if it fails. */
export async function runExample(...command: string[]): Promise<string[]> {
  const child = Bun.spawn(command, { cwd, timeout, stderr: "inherit" });
  const output = await new Response(child.stdout).text();
  assert.equal(await child.exited, 0, output);
  return output.trim().split(/\r?\n/);
}

/** Serves the chat page while `visit` runs. */
export async function withChatPage(visit: (url: string) => Promise<void>): Promise<void> {
  await using child = Bun.spawn([process.execPath, "browser/serve.mjs"], { cwd, timeout });
  const { value } = await child.stdout.getReader().read();
  const url = /http:\S+/.exec(new TextDecoder().decode(value))?.[0];
  assert.ok(url, "the example printed no URL");
  await visit(url);
}

/** Checks the order within each key. Different keys may interleave in any way. */
export function assertWorkerOutput(lines: readonly string[]): void {
  const keyOf = (line: string): string => line.slice(0, line.indexOf(":"));
  assert.deepEqual(
    lines.toSorted((a, b) => keyOf(a).localeCompare(keyOf(b))),
    [
      "jobs.ada: attempt 1 failed: service unavailable",
      "jobs.ada: deposit done",
      "jobs.ada: withdraw done",
      "jobs.bob: attempt 1 failed: service unavailable",
      "jobs.bob: attempt 2 failed: service unavailable",
      "jobs.bob: attempt 3 failed: service unavailable",
      "jobs.bob: notify done",
      "jobs.bob: dead letter (max_deliver)",
      "jobs.eve: dead letter (terminated)",
    ],
  );
}
