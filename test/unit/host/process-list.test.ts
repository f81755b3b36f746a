import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { findProcesses } from "../../../src/host/process-list.ts";

const directory: string = realpathSync(mkdtempSync(join(tmpdir(), "midge-list-")));
/** A name that no other process on the machine has. */
const name: string = basename(directory);
const script: string = join(directory, "main.js");
writeFileSync(script, "await Bun.stdin.text();");
afterAll(() => rmSync(directory, { recursive: true }));

/** The process waits for input until it is disposed of. */
function start(command: string[], argv0: string = command[0] ?? ""): Bun.Subprocess {
  return Bun.spawn(command, { argv0, cwd: directory, stdin: "pipe" });
}

test("finds an executable by its name, and not the wrappers that mention the name", async () => {
  await using server = start(["cat"], `/usr/local/bin/${name}`);
  await using _npm = start(["cat"], `npm exec ${name} -sd /var/lib/${name}`);
  await using _shell = start(["sh", "-c", "read line", name]);
  await using _similar = start(["cat"], `${name}-exporter`);
  expect(findProcesses(name, null)).toEqual([server.pid]);
});

test("finds Bun by the script that it runs, however the path is written", async () => {
  const path = `${directory}/../${name}/main.js`;
  await using packaged = start([process.execPath, "--no-env-file", path], "/x/bun.exe");
  await using relative = start([process.execPath, "main.js"], "bun");
  await using _other = start(["sh", "-c", "read line", script]);
  expect(new Set(findProcesses(name, script))).toEqual(new Set([packaged.pid, relative.pid]));
  expect(findProcesses(name, null)).toEqual([]);
});
