// Tests that the files in deploy/ work with the server that they start.

import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { serverCommand } from "../support/server-process.ts";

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
  const done = Bun.spawnSync([...serverCommand(), "-t", "-c", join(root, "deploy/cluster.conf")], {
    env: { ...process.env, SERVER_NAME: names[0] },
  });
  expect(`${done.stdout}${done.stderr}`).toContain("is valid");
  expect(done.exitCode).toBe(0);
});

test("the image is built with the project's Bun version, from all the files that the executable needs", () => {
  const { dependencies } = JSON.parse(read("package.json")) as {
    readonly dependencies: Readonly<Record<string, string>>;
  };
  expect(read("deploy", "Dockerfile")).toContain(`FROM oven/bun:${dependencies["bun"]} `);
  const copied = read("deploy", "Dockerfile.dockerignore").match(/(?<=^!).+/gm) ?? [];
  expect(readdirSync(root)).toEqual(expect.arrayContaining(copied));
  expect(copied).toEqual(expect.arrayContaining([".ci", "src", "wasm", "web", "bun.lock"]));
});
