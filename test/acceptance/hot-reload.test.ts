// Tests embedded servers in a program that `bun --hot` reloads.

import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { freePort } from "../support/held-ports.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { waitUntil } from "../support/wait-until.ts";

const limitMillis = 60_000;

test(
  "a reload replaces the earlier servers, except one that the program keeps",
  async () => {
    using directory = temporaryDirectory();
    const [port, output] = [freePort(), `${directory.path}/output`];
    const save = (edit: number): void =>
      writeFileSync(
        `${directory.path}/app.ts`,
        `import { createServer } from ${JSON.stringify(resolve("src/index.ts"))};
      const kept = await (globalThis.kept ??= createServer({ httpPort: 0 }));
      const servers = await Promise.all([
        createServer({ port: ${port}, httpPort: 0, jetStream: { storeDir: "data" } }),
        createServer({ httpPort: 0 }),
      ]);
      console.log("edit ${edit}", [kept, ...servers].map((one) => one.monitorUrl).join(), "end");`,
      );
    const urlsAfter = async (edit: number): Promise<string[]> => {
      const line = new RegExp(`edit ${edit} (.*) end`);
      const [, urls = ""] = await waitUntil(
        "the servers",
        () => line.exec(readFileSync(output, "utf8")),
        limitMillis,
      );
      return urls.split(",");
    };
    const areUp = (urls: readonly string[]): Promise<boolean[]> =>
      Promise.all(
        urls.map((url) =>
          fetch(`${url}/healthz`).then(
            ({ ok }) => ok,
            () => false,
          ),
        ),
      );
    save(0);
    writeFileSync(output, "");
    await using _program = Bun.spawn([process.execPath, "--hot", "--no-clear-screen", "app.ts"], {
      cwd: directory.path,
      stdout: Bun.file(output),
      stderr: "inherit",
    });
    const first = await urlsAfter(0);
    expect(await areUp(first)).toEqual([true, true, true]);
    save(1);
    const second = await urlsAfter(1);
    expect(await areUp(second)).toEqual([true, true, true]);
    expect(second[0]).toBe(first[0]);
    expect(await areUp(first)).toEqual(first.map((url) => second.includes(url)));
  },
  2 * limitMillis,
);

test(
  "a reload gives a cluster other ports, so that the clients of the earlier code do not find it",
  async () => {
    using directory = temporaryDirectory();
    const output = `${directory.path}/output`;
    const save = (edit: number): void =>
      writeFileSync(
        `${directory.path}/app.ts`,
        `import { createCluster } from ${JSON.stringify(resolve("src/index.ts"))};
      const cluster = await createCluster({ size: 2, jetStream: false });
      console.log("edit ${edit}", cluster.urls.join(), "end");`,
      );
    const urlsAfter = async (edit: number): Promise<string | undefined> => {
      const line = new RegExp(`edit ${edit} (.*) end`);
      const found = () => line.exec(readFileSync(output, "utf8"));
      return (await waitUntil("the cluster", found, limitMillis))[1];
    };
    save(0);
    writeFileSync(output, "");
    await using _program = Bun.spawn([process.execPath, "--hot", "--no-clear-screen", "app.ts"], {
      cwd: directory.path,
      stdout: Bun.file(output),
      stderr: "inherit",
    });
    const urls = new Set([await urlsAfter(0)]);
    // The ports are random, so two clusters can have the same ones.
    for (const edit of [1, 2]) {
      save(edit);
      urls.add(await urlsAfter(edit));
    }
    expect(urls.size).toBeGreaterThan(1);
  },
  2 * limitMillis,
);
