// Tests the examples in README.md and docs/: configurations must load, account imports must
// resolve, and programs must print the output shown below them. NATS_URL points to a server with
// JetStream, like the one that the documents start.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { AccountRegistry } from "../../src/accounts/account-registry.ts";
import { configure } from "../../src/config/load.ts";
import { BunRandom } from "../../src/host/crypto/bun-random.ts";
import { foundNode, node } from "../support/find-node.ts";
import { ServerProcess } from "../support/server-process.ts";
import { fileName, memoryPorts } from "../unit/config/loading.ts";
import { filesBelow, root, type SourceFile } from "./source-files.ts";

interface Example {
  readonly name: string;
  readonly text: string;
  /** The expected output of a program, from the plain text block that follows it. */
  readonly printed: string | null;
}

const block = /```(\w+)\n([\s\S]*?)```/g;

const documents: readonly SourceFile[] = [
  { path: "README.md", text: readFileSync(join(root, "README.md"), "utf8") },
  ...filesBelow("docs", ".md"),
];

function examplesIn(language: string): readonly Example[] {
  return documents.flatMap(({ path, text }) => {
    const blocks = [...text.matchAll(block)];
    return blocks.flatMap((found, index) => {
      const next = blocks[index + 1];
      const isOutput = next?.[1] === "text" && next.index - found.index - found[0].length < 40;
      const line = text.slice(0, found.index).split("\n").length;
      const example = {
        name: `${path}:${line}`,
        text: found[2] ?? "",
        printed: isOutput ? (next[2] ?? "") : null,
      };
      return found[1] === language ? [example] : [];
    });
  });
}

describe("a configuration in the documents", () => {
  test.each(examplesIn("conf"))("loads without a warning: $name", ({ text }) => {
    const ports = memoryPorts({ [fileName]: text });
    const { options, warnings } = configure({ config: fileName }, ports);
    expect(warnings).toEqual([]);
    expect(AccountRegistry.build(options, new BunRandom())).toMatchObject({ ok: true });
  });
});

describe.if(foundNode !== null)("a program for Node.js in the documents", () => {
  test.each(examplesIn("js"))("runs on Node.js, and its tests pass: $name", ({ text }) => {
    // In a project that `npm init` has created, a .js file is CommonJS.
    const path = join(root, "build", `example-${process.pid}.cjs`);
    mkdirSync(join(root, "build"), { recursive: true });
    writeFileSync(path, text);
    try {
      const done = Bun.spawnSync([node, "--test", "--test-reporter=tap", path], { cwd: root });
      expect(done.stdout.toString()).toContain("\n# pass 1\n# fail 0\n");
      expect(done.exitCode).toBe(0);
    } finally {
      rmSync(path, { force: true });
    }
  });
});

describe("a program in the documents", () => {
  let server: ServerProcess;
  beforeAll(async () => {
    server = await ServerProcess.start({ config: 'jetstream { store_dir: "js" }\n' });
  });
  afterAll(() => server[Symbol.asyncDispose]());

  test.each(examplesIn("ts"))(
    "runs and prints the documented output: $name",
    ({ text, printed }) => {
      const path = join(root, "build", `example-${process.pid}.ts`);
      mkdirSync(join(root, "build"), { recursive: true });
      writeFileSync(path, text);
      try {
        const env = { ...process.env, NATS_URL: server.url };
        const done = Bun.spawnSync([process.execPath, path], { cwd: root, env });
        expect(done.stderr.toString()).toBe("");
        expect(done.stdout.toString()).toBe(printed ?? "");
        expect(done.exitCode).toBe(0);
      } finally {
        rmSync(path, { force: true });
      }
    },
  );
});
