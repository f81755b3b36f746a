// Tests that seeded random stores written by nats-server read the same through Midge's import as through nats-server itself after
// a restart, which is also the way back. MIDGE_SEEDS and MIDGE_FIRST_SEED select more seeds.

import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ApiSession } from "../support/nats-stores/api-session.ts";
import { Deployment, type Layout, users } from "../support/nats-stores/deployment.ts";
import { fillAccount } from "../support/nats-stores/random-store.ts";
import { viewOf } from "../support/nats-stores/store-view.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);
const seeds: readonly number[] = Array.from(
  { length: Number(process.env["MIDGE_SEEDS"] ?? 1) },
  (_, index) => firstSeed + index,
);

const cases: readonly (readonly [string, Layout, "SIGTERM" | "SIGKILL"])[] = [
  ["standalone, stopped", { servers: 1 }, "SIGTERM"],
  ["standalone, killed", { servers: 1 }, "SIGKILL"],
  ["standalone with ChaCha, stopped", { servers: 1, cipher: "chacha" }, "SIGTERM"],
  ["standalone with AES, killed", { servers: 1, cipher: "aes" }, "SIGKILL"],
  ["cluster, stopped", { servers: 3 }, "SIGTERM"],
  ["cluster with AES, killed", { servers: 3, cipher: "aes" }, "SIGKILL"],
];

function temporary(): { readonly path: string } & Disposable {
  const path = mkdtempSync(join(tmpdir(), "midge-import-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

describe.skipIf(!hasReference)(`a store of nats-server${skipNote}`, () => {
  for (const [index, [name, layout, signal]] of cases.entries()) {
    test.each([...seeds])(
      `${name}: seed %d reads the same`,
      async (seed) => {
        using root = temporary();
        await using deployment = new Deployment(root.path, layout);
        await deployment.start(referenceCommand);
        for (const [at, user] of users.entries()) {
          await using session = await ApiSession.open(deployment.url, user);
          const isClustered = layout.servers > 1;
          await fillAccount(session, {
            seed: seed * 100 + index * 10 + at,
            steps: at === 0 ? 200 : 15,
            isClustered,
            isLarge: at === 0,
          });
        }
        await deployment.stop(signal);
        await deployment.start();
        const imported = await viewOf(deployment.url);
        if (signal === "SIGTERM") {
          expect(deployment.log().match(/\[(WRN|ERR)\].*[Ii]mport.*/g)).toBeNull();
        }
        await deployment.stop();
        await deployment.start(referenceCommand);
        expect(imported).toEqual(await viewOf(deployment.url));
        await deployment.stop();
        await expect(deployment.startOne(0)).rejects.toThrow("has changed since it was imported");
      },
      300_000,
    );
  }
});
