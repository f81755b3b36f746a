// Tests that the output of a command arrives whole, or that the command says why it did not.

import { expect, test } from "bun:test";
import { serverCommand } from "../support/server-process.ts";

function printSchema(redirection: string): Bun.SyncSubprocess<"pipe", "pipe"> {
  const script = `"$@" config schema ${redirection}`;
  return Bun.spawnSync(["sh", "-c", script, "sh", ...serverCommand()], { timeout: 50_000 });
}

test("output that is larger than a pipe's buffer reaches a slow reader whole", () => {
  const text = printSchema("| dd bs=1").stdout.toString();
  expect(text.length).toBeGreaterThan(64 * 1024);
  expect(JSON.parse(text)).toHaveProperty("$schema");
});

test("a reader that closes the pipe early causes no error", () => {
  const { stdout, stderr } = printSchema("| head -c 1");
  expect([stdout.toString(), stderr.toString()]).toEqual(["{", ""]);
});

test.skipIf(process.platform !== "linux")("output that cannot be written is an error", () => {
  const { exitCode, stderr } = printSchema("> /dev/full");
  expect(stderr.toString()).toContain("cannot write the output");
  expect(exitCode).toBe(1);
});
