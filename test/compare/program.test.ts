// Compares the command line with nats-server: stdout, stderr and the exit code. Names, versions and
// digests may differ.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { serverCommand } from "../support/server-process.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

let directory: string;

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-compare-"));
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

interface End {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function run(command: readonly string[], flags: readonly string[]): Promise<End> {
  const child = Bun.spawn([...command, ...flags], {
    cwd: directory,
    stdio: ["ignore", "pipe", "pipe"],
    timeout: 4000,
    killSignal: "SIGKILL",
  });
  const [stdout, stderr, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ]);
  return { code, stdout: comparable(stdout), stderr: comparable(stderr) };
}

/** Removes what may differ: the program name, times, digests, versions and the usage text. */
function comparable(text: string): string {
  return (
    text
      .replaceAll(/\bmidge\b/g, "nats-server")
      .replaceAll(/\[\d+\] \d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d\.\d+/g, "[pid] time")
      .replaceAll(/sha256:[0-9a-f]{64}/g, "sha256:digest")
      // Which import of a cycle is reported is arbitrary.
      .replaceAll(/import "\w+": import forms a cycle/g, "import forms a cycle")
      .replaceAll(/v2\.\d+\.\d+.*/g, "version")
      .replaceAll(/\s*Usage: [\s\S]*/g, "usage")
      .trimEnd()
  );
}

const configs: Readonly<Record<string, string>> = {
  "good.conf": "port: 4222\nmax_payload: 1MB\n",
  "unknown.conf": "port: 4222\nfoo: bar\n",
  "unknown-deep.conf": "authorization {\n  user: a\n  foo: bar\n}\n",
  "broken.conf": "accounts {\n  A {\n",
  "missing-include.conf": "include nothing.conf\n",
  "variable.conf": "port: $NOT_THERE_AT_ALL\n",
  "twice.conf":
    "authorization {\n  users: [\n    {user: a, password: b}\n    {user: a, password: c}\n  ]\n}\n",
  "no-auth-user.conf":
    "no_auth_user: nobody\nauthorization { users: [ {user: a, password: b} ] }\n",
  "cycle.conf":
    "accounts {\n A { exports: [ {service: a} ], imports: [ {service: {account: B, subject: b}, to: a} ] }\n B { exports: [ {service: b} ], imports: [ {service: {account: A, subject: a}, to: b} ] }\n}\n",
  "bad-import.conf": "accounts {\n A { imports: [ {service: {account: NOPE, subject: b}} ] }\n}\n",
  "bad-mapping.conf": 'mappings { "a.*": "b.$2" }\n',
  "bad-pending.conf": "max_payload: 1MB\nmax_pending: 100KB\n",
};

/** Errors that nats-server detects only at startup. Midge also detects them with -t. */
const checkedAtStart: ReadonlySet<string> = new Set(["no-auth-user.conf", "bad-pending.conf"]);

const commandLines: readonly (readonly string[])[] = [
  ["-v"],
  ["--version"],
  ["-h"],
  ["--help"],
  ["nonsense"],
  ["-c", "missing.conf"],
  ["-t", "-c", "missing.conf"],
  ["-t"],
  ...Object.keys(configs).map((name) => [...(checkedAtStart.has(name) ? [] : ["-t"]), "-c", name]),
  ["-sl", "reload=999999"],
  ["-sl", "nonsense=999999"],
  ["--signal", "ldm=999999"],
];

const misuses: readonly (readonly [string, readonly string[]])[] = [
  ["flag provided but not defined: -nonsense", ["--nonsense"]],
  ['invalid value "x" for flag -p: ', ["-p", "x"]],
  ["flag needs an argument: -p", ["-p"]],
  ["flag needs an argument: -signal", ["--signal"]],
];

describe.skipIf(!hasReference)(`a misused flag${skipNote}`, () => {
  test.each(misuses)(
    "is reported as by nats-server, but exits with a failure: %s",
    async (said, flags) => {
      const [mine, theirs] = await Promise.all([
        run(serverCommand(), flags),
        run(referenceCommand, flags),
      ]);
      expect(mine).toEqual({ code: 1, stdout: "", stderr: expect.stringContaining(said) });
      expect(theirs).toMatchObject({ code: 0, stderr: expect.stringContaining(said) });
    },
  );
});

describe.skipIf(!hasReference)(`the command line${skipNote}`, () => {
  for (const flags of commandLines) {
    test(flags.join(" "), async () => {
      for (const [name, text] of Object.entries(configs)) {
        writeFileSync(join(directory, name), text);
      }
      const [mine, theirs] = await Promise.all([
        run(serverCommand(), flags),
        run(referenceCommand, flags),
      ]);
      expect(mine).toEqual(theirs);
    }, 10_000);
  }
});
