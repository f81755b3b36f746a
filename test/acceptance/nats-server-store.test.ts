// Tests that a nats-server store which cannot be imported is recognized, rejected and left
// unchanged.

import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { HeldPorts } from "../support/held-ports.ts";
import { runProgram } from "../support/server-process.ts";

let root = "";

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "midge-foreign-"));
});

afterEach(() => rmSync(root, { recursive: true, force: true }));

function create(file: string): void {
  const path = join(root, "jetstream", file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, "{}");
  if (file.endsWith("meta.inf")) {
    // Without its checksum file, a stream that has no messages is a leftover, which the import
    // skips.
    writeFileSync(join(dirname(path), "meta.sum"), "0");
  }
}

function listing(): readonly string[] {
  return readdirSync(root, { recursive: true, encoding: "utf8" })
    .map((name) => `${name} ${statSync(join(root, name)).mtimeMs}`)
    .toSorted();
}

const stream = "$G/streams/ORDERS/meta.inf";
const clustered = ["--cluster", "nats://127.0.0.1:-1", "--cluster_name", "c", "-n", "a"];

test.each([
  ["a stream", stream, "", []],
  ["a stream that lost its meta.inf", "A/streams/ORDERS/msgs/1.blk", "", []],
  ["only the meta group of a cluster", "$SYS/_js_/_meta_/meta.inf", "", []],
  ["a stream, on a clustered server", stream, "", clustered],
  ["a stream, with store_dir one level too deep", stream, "jetstream", []],
])("the server refuses a store with %s", async (_, file, below, flags) => {
  using held = new HeldPorts();
  const routes = flags.length > 0 ? ["--routes", `nats://127.0.0.1:${held.takeClosing()}`] : [];
  create(file);
  const before = listing();
  const { code, stderr } = await runProgram(
    ["-a", "127.0.0.1", "-p", "-1", "-js", "-sd", join(root, below), ...flags, ...routes],
    root,
  );
  expect(stderr).toContain(
    below === "" ? "Can't import the nats-server store" : "contains a nats-server store",
  );
  expect(code).toBe(1);
  expect(listing()).toEqual(before);
});

test("doctor names the store instead of reporting damage", async () => {
  create(stream);
  create(".lock");
  const before = listing();
  const { code, stdout, stderr } = await runProgram(["doctor", root], root);
  expect(stdout + stderr).toContain("contains a nats-server store");
  expect(code).not.toBe(0);
  expect(listing()).toEqual(before);
});
