// Tests that the files in deploy/ work with the server that they start, and the scripts that build
// a release.

import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArguments } from "../../src/cli/arguments.ts";
import { productVersion } from "../../src/protocol/version.ts";
import { serverCommand } from "../support/server-process.ts";
import { configured } from "../unit/config/loading.ts";

const root: string = resolve(import.meta.dir, "..", "..");

function read(...path: string[]): string {
  return readFileSync(join(root, ...path), "utf8");
}

test("the cluster's configuration is valid, and names all its servers", () => {
  const services = [...read("deploy", "compose.yaml").matchAll(/SERVER_NAME: (\w+)/g)];
  const names = services.map(([, name = ""]) => name);
  expect(names).toHaveLength(3);
  for (const name of names) {
    expect(read("deploy", "cluster.conf")).toContain(`nats://${name}:6222`);
  }
  const flags = ["-t", "-c", "cluster.conf", "--definitions", "definitions.json"];
  const done = Bun.spawnSync([...serverCommand(), ...flags], {
    cwd: join(root, "deploy"),
    env: { ...process.env, SERVER_NAME: names[0] },
  });
  expect(`${done.stdout}${done.stderr}`).toContain("is valid");
  expect(done.exitCode).toBe(0);
});

test("the image is built with the project's Bun version, from all the files that the executable needs", () => {
  const { dependencies } = JSON.parse(read("package.json")) as {
    readonly dependencies: Readonly<Record<string, string>>;
  };
  expect(read("deploy", "Dockerfile")).toContain(` oven/bun:${dependencies["bun"]} `);
  const copied = read("deploy", "Dockerfile.dockerignore").match(/(?<=^!).+/gm) ?? [];
  expect(readdirSync(root)).toEqual(expect.arrayContaining(copied));
  expect(copied).toEqual(
    expect.arrayContaining(["scripts", "src", "wasm", "frontend-bundle", "bun.lock"]),
  );
});

test("the systemd unit leaves the store directory to the configuration file", () => {
  const [, command = ""] = /^ExecStart=\S+ (.*)$/m.exec(read("deploy", "midge.service")) ?? [];
  const request = parseArguments(command.split(" "));
  const flags = request.kind === "serve" ? request.flags : {};
  expect(configured("jetstream { store_dir: /data }", flags).jetStream.storeDir).toBe("/data");
  expect(configured("jetstream {}", flags).jetStream.storeDir).toBe("/var/lib/midge");
});

test("the build rejects an unknown target instead of building for this machine", () => {
  const done = Bun.spawnSync([process.execPath, "scripts/compile.ts", "--target=plan9"], {
    cwd: root,
  });
  expect(done.stderr.toString()).toContain('unknown target "plan9"');
  expect(done.exitCode).toBe(1);
});

test("the changelog has a section for the current version", () => {
  expect(read("CHANGELOG.md")).toContain(`\n## ${productVersion}\n`);
});

test("the time limit that the CI steps share is below the 90 minutes at which CI is stopped", () => {
  const script = read(".ci", "run");
  const steps = script.match(/^ *step [a-z-]+ \d+/gm) ?? [];
  const seconds = Number(script.match(/(?<=^max_seconds=)\d+/m)?.[0]);
  expect(steps.length).toBeGreaterThan(0);
  // A step that is over the limit is killed 10 seconds later, and each later one gets a second.
  expect(seconds + 10 + steps.length).toBeLessThan(90 * 60);
});
