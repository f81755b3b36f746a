// Tests the published package. It is packed, unpacked into the node_modules of an empty project,
// and used from Bun, Node.js and the TypeScript compiler.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { connect } from "@nats-io/transport-node";
import { foundNode, node } from "../support/find-node.ts";
import { waitUntil } from "../support/wait-until.ts";

const root: string = resolve(import.meta.dir, "../..");
const modules: string = join(root, "node_modules");
let project = "";

interface Finished {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

function run(command: readonly string[], more: { readonly path?: string } = {}): Finished {
  const env = { ...process.env, PATH: more.path ?? process.env["PATH"] };
  const done = Bun.spawnSync([...command], { cwd: project, env, stderr: "pipe" });
  return { code: done.exitCode, out: done.stdout.toString(), err: done.stderr.toString() };
}

function expectHttpGateway(): void {
  const program = `
    import { startServer } from "midge/node";
    const server = await startServer({ jetStream: true, httpGatewayPort: 0 });
    console.log(await (await fetch(server.httpGatewayUrl + "/v1/kvm/buckets")).text());
    await server.stop();`;
  expect(run([node, write("gateway.mjs", program)])).toEqual({ code: 0, out: "[]\n", err: "" });
}

function write(name: string, text: string): string {
  writeFileSync(join(project, name), text);
  return name;
}

beforeAll(() => {
  project = realpathSync(mkdtempSync(join(tmpdir(), "midge-package-")));
  const pack = [process.execPath, "pm", "pack", "--destination", project, "--quiet"];
  expect(Bun.spawnSync(pack, { cwd: root, stdout: "ignore" }).exitCode).toBe(0);
  const installed = join(project, "node_modules", "midge");
  mkdirSync(installed, { recursive: true });
  const archive = readdirSync(project).find((name) => name.endsWith(".tgz")) ?? "";
  expect(run(["tar", "xzf", archive, "--strip-components=1", "-C", installed]).err).toBe("");
  const { dependencies } = JSON.parse(readFileSync(join(installed, "package.json"), "utf8")) as {
    readonly dependencies: Readonly<Record<string, string>>;
  };
  for (const name of Object.keys(dependencies)) {
    const link = join(project, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(modules, name), link);
  }
  mkdirSync(join(project, "node_modules", ".bin"));
  symlinkSync("../midge/src/node/midge", join(project, "node_modules", ".bin", "midge"));
  write("package.json", "{}");
});
afterAll(() => rmSync(project, { recursive: true, force: true }));

describe("the package", () => {
  test("contains the files that users need and no development files", () => {
    expect(readdirSync(join(project, "node_modules", "midge")).sort()).toEqual(
      [
        "CHANGELOG.md",
        "LICENSE",
        "README.md",
        "SECURITY.md",
        "dist",
        "docs",
        "examples",
        "package.json",
        "src",
        "types",
        "wasm",
        "frontend-bundle",
      ].sort(),
    );
  });

  test("has a command that needs neither Bun nor Node.js in the path", () => {
    const found = run(["node_modules/.bin/midge", "--version"], { path: "/usr/bin:/bin" });
    expect(found).toMatchObject({ code: 0, err: "" });
    expect(found.out).toMatch(/^midge: v\d/);
  });

  test.if(foundNode !== null)("has the HTTP gateway", expectHttpGateway);

  test("provides a server to programs on Bun", () => {
    const program = `
      import { createServer } from "midge";
      await using server = await createServer({ jetStream: true });
      console.log(server.url);`;
    const found = run([process.execPath, write("bun.ts", program)]);
    expect(found).toMatchObject({ code: 0, err: "" });
    expect(found.out).toMatch(/^nats:\/\/127.0.0.1:\d+\n$/);
  });

  test.if(foundNode !== null)("tells a program on Node.js what to import instead", () => {
    const program = 'import { createServer } from "midge"; await createServer();';
    const { code, err } = run([node, write("wrong.mjs", program)]);
    expect(code).toBe(1);
    expect(err).toContain('import { startServer } from "midge/node"');
  });

  test.each([
    ["nodenext", "node.mts"],
    ["nodenext", "node.cts"],
    ["bundler", "node.mts"],
    ["bundler", "embedded.mts"],
  ])("has types for module resolution %s in %s, also when libraries are checked", (way, name) => {
    const uses = `
      const server = await startServer({ jetStream: { syncInterval: "2m" }, port: 0 });
      const url: string = server.url;
      await server.reload();
      await server.stop();`;
    const texts: Readonly<Record<string, string>> = {
      "node.mts": `import { startServer } from "midge/node";${uses}\nexport { url };`,
      "node.cts": `import { startServer } from "midge/node";
        export async function start(): Promise<void> {${uses}\nvoid url; }`,
      "embedded.mts": `import { createServer, ServerError, type EmbeddedServer } from "midge";
        export const server: EmbeddedServer = await createServer({ token: "x" });
        export const readable: ReadableStream<Uint8Array> = server.connect().readable;
        export const code: string = new ServerError("a", "b").code;`,
    };
    write(name, texts[name] ?? "");
    const options = {
      strict: true,
      noEmit: true,
      skipLibCheck: false,
      target: "es2022",
      lib: ["es2022", "dom", "dom.asynciterable"],
      types: [],
      module: way === "nodenext" ? "nodenext" : "preserve",
      moduleResolution: way,
    };
    write("tsconfig.json", JSON.stringify({ compilerOptions: options, files: [name] }));
    const tsc = [process.execPath, join(modules, "typescript", "bin", "tsc"), "-p", "."];
    expect(run(tsc)).toEqual({ code: 0, out: "", err: "" });
  });
});

describe.if(foundNode !== null)("midge/node", () => {
  test.each([
    ["import", "started.mjs", 'import { startServer } from "midge/node";'],
    ["require", "started.cjs", 'const { startServer } = require("midge/node");'],
  ])("serves Node.js programs that %s it, and stops on request", (_, name, first) => {
    const program = `${first}
      async function main() {
        const server = await startServer({ name: "mine", httpPort: 0, jetStream: true });
        const page = await (await fetch(server.monitorUrl + "/varz")).json();
        await Promise.all([server.stop(), server.stop()]);
        const isGone = await fetch(server.monitorUrl).then(() => false, () => true);
        console.log(page.server_name, server.name, page.port === server.port, isGone);
      }
      main();`;
    const found = run([node, write(name, program)]);
    expect(found).toEqual({ code: 0, out: "mine mine true true\n", err: "" });
  });

  test("reports errors, and reloads its configuration file", () => {
    const program = `
      import { writeFileSync } from "node:fs";
      import { ServerError, startServer } from "midge/node";
      const told = (failure) => console.log(failure instanceof ServerError, failure.message);
      await startServer({ config: "porta: 1" }).catch(told);
      writeFileSync("my.conf", "max_payload: 1000");
      const server = await startServer({ configFile: "my.conf" });
      writeFileSync("my.conf", "max_payload: 2000");
      await server.reload();
      writeFileSync("my.conf", "max_payload: x");
      await server.reload().catch(told);
      await server.stop();
      await server.reload().catch(told);`;
    const { code, out, err } = run([node, write("refused.mjs", program)]);
    expect({ code, err }).toEqual({ code: 0, err: "" });
    expect(out.split("\n")).toEqual([
      'true midge.conf:1:0: unknown field "porta" (did you mean "port"?)',
      expect.stringContaining("true my.conf:1:0: "),
      "true the server's process ended with exit code 0",
      "",
    ]);
  });

  test("does not keep a program alive that has nothing else to do", () => {
    const program = 'import { startServer } from "midge/node"; await startServer();';
    expect(run([node, write("forgot.mjs", program)])).toEqual({ code: 0, out: "", err: "" });
  });

  test("exits when its parent program is killed", async () => {
    const program = `
      import { startServer } from "midge/node";
      console.log((await startServer()).url);
      setInterval(() => {}, 1000);`;
    const child = Bun.spawn([node, write("killed.mjs", program)], {
      cwd: project,
      stdio: ["ignore", "pipe", "inherit"],
    });
    const { value } = await child.stdout.getReader().read();
    const servers = new TextDecoder().decode(value).trim();
    const client = await connect({ servers, reconnect: false });
    child.kill("SIGKILL");
    await client.closed();
    await waitUntil("the port to close", () =>
      connect({ servers, reconnect: false }).then(
        async (other) => {
          await other.close();
          return null;
        },
        () => true,
      ),
    );
  });
});

describe("the package installed from git, without bundling", () => {
  const bundles = (): string => join(project, "node_modules", "midge", "dist");
  beforeAll(() => renameSync(bundles(), join(project, "bundles")));
  afterAll(() => renameSync(join(project, "bundles"), bundles()));

  test("has the command", () => {
    const found = run(["node_modules/.bin/midge", "--version"]);
    expect(found).toMatchObject({ code: 0, err: "" });
    expect(found.out).toMatch(/^midge: v\d/);
  });

  test.if(foundNode !== null)("has the HTTP gateway", expectHttpGateway);

  test.if(foundNode !== null)("has midge/node", () => {
    const program = `
      import { startServer } from "midge/node";
      const server = await startServer({ name: "mine" });
      console.log(server.name);
      await server.stop();`;
    const found = run([node, write("from-git.mjs", program)]);
    expect(found).toEqual({ code: 0, out: "mine\n", err: "" });
  });
});
