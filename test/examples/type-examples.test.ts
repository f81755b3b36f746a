// Runs each @example in types/. The snippets of index.d.ts run on Bun, and the others on Node.js.

import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { filesBelow, root } from "../architecture/source-files.ts";
import { certificateFiles } from "../support/certificate-files.ts";
import { foundNode, node } from "../support/find-node.ts";

const snippets = filesBelow("types", "ts").flatMap(({ path, text }) =>
  [...text.matchAll(/@example([\s\S]*?)\*\//g)].map(({ 1: lines = "", index }) => ({
    name: `${path}:${text.slice(0, index).split("\n").length}`,
    code: lines.replace(/^ *\*/gm, ""),
    isForBun: path === "types/index.d.ts",
  })),
);

/** Adds the imports and variables that a snippet assumes, and stops the servers that it leaves. */
function programOf(code: string, isForBun: boolean): string {
  const verb = isForBun ? "create" : "start";
  const assumes = (name: string): boolean =>
    code.includes(` ${name}.`) && !code.includes(` ${name} =`);
  return new Bun.Transpiler({
    loader: "ts",
    deadCodeElimination: false,
    target: "bun",
  }).transformSync(`
    import { connect } from "@nats-io/transport-node";
    import * as midge from "${isForBun ? "midge" : "midge/node"}";
    const { ServerError } = midge;
    const started = [];
    const tracked = (start) => async (options) => {
      started.push(await start(options));
      return started.at(-1);
    };
    const ${verb}Server = tracked(midge.${verb}Server);
    const ${verb}Cluster = tracked(midge.${verb}Cluster);
    ${assumes("server") ? `const server = await ${verb}Server();` : ""}
    ${assumes("cluster") ? `const cluster = await ${verb}Cluster();` : ""}
    {${code}}
    await Promise.all(started.map((one) => one.stop()));
    process.exit(0);
  `);
}

test("the types have examples for both runtimes", () => {
  expect(new Set(snippets.map(({ isForBun }) => isForBun)).size).toBe(2);
});

for (const { name, code, isForBun } of snippets) {
  test.if(isForBun || foundNode !== null)(`the example at ${name} runs`, () => {
    // Only a program inside the repository can import the package by its name.
    mkdirSync(join(root, "build"), { recursive: true });
    const cwd = mkdtempSync(join(root, "build", "type-example-"));
    const files = {
      "example.mjs": programOf(code, isForBun),
      "midge.conf": "max_payload: 2MB\n",
      "server.pem": certificateFiles["server.pem"],
      "server-key.pem": certificateFiles["server.key"],
    };
    try {
      for (const [file, text = ""] of Object.entries(files)) {
        writeFileSync(join(cwd, file), text);
      }
      const command = [isForBun ? process.execPath : node, "example.mjs"];
      const { exitCode, stdout, stderr } = Bun.spawnSync(command, { cwd, timeout: 120_000 });
      // The examples of ServerError print an error code.
      expect(`${stderr}`).toMatch(code.includes("console.error") ? /^[\w-]+\n$/ : /^$/);
      expect(`${stdout}`).not.toContain("undefined");
      expect(exitCode).toBe(0);
    } finally {
      rmSync(cwd, { recursive: true, force: true });
    }
  });
}
