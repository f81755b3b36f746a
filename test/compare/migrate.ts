// Moves an account between three nats-servers and three Midge servers: MIDGE_REFERENCE=... bun
// test/compare/migrate.ts [PART...]. "live" goes there and back under load and kills the command at
// each step, "in" and "out" move every kind of stream, "closed" reads the closed origin, and
// "pause" measures the pause of writes with a million messages. Before nats-server 2.15, only "in"
// applies.

import assert from "node:assert/strict";
import { checkClosedOrigin } from "../support/migrate/closed-origin.ts";
import {
  type Deployment,
  publishMany,
  requireMigrate,
  startDeployment,
} from "../support/migrate/deployment.ts";
import { moveLive } from "../support/migrate/live-move.ts";
import { addConsumer, addStream, moveVariedAccount } from "../support/migrate/varied-account.ts";
import { hasReference, referenceCommand } from "./both-servers.ts";

const size = Number(process.env["MIDGE_CLUSTER_SIZE"] ?? 3);
const retention: string = process.env["MIDGE_RETENTION"] ?? "limits";
const messages = 1_000_000;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Measures the longest time between two acknowledgements of a publisher that tries both sides. */
async function timedMove(from: Deployment, to: Deployment, removed: number): Promise<string> {
  const start = performance.now();
  await requireMigrate(from, to, "copy --replace");
  const copySeconds = (performance.now() - start) / 1000;
  await from.session.require("STREAM.MSG.DELETE.BIG", { seq: removed });
  let longest = 0;
  const publish = async (): Promise<void> => {
    for (let turn = 0, last = performance.now(); performance.now() - last < 60_000; turn++) {
      const side = turn % 2 === 0 ? from : to;
      if (await side.session.connection.request("BIG.live", "x").catch(() => null)) {
        longest = Math.max(longest, performance.now() - last);
        last = performance.now();
        if (side === to) {
          return;
        }
      }
      await Bun.sleep(1);
    }
    assert.fail("neither side accepts writes");
  };
  await Promise.all([publish(), requireMigrate(from, to, "cutover")]);
  const [old, moved] = await Promise.all(
    [from, to].map(({ session }) => session.require("STREAM.INFO.BIG")),
  );
  assert.equal(moved.state.messages, old.state.messages + 1);
  assert.ok(moved.state.messages >= messages && longest < 5000, `writes paused for ${longest} ms`);
  return `copied and verified in ${copySeconds.toFixed(0)} s, writes paused for ${longest.toFixed(0)} ms`;
}

const parts: Readonly<Record<string, (nats: Deployment, midge: Deployment) => Promise<unknown>>> = {
  in: (nats, midge) => moveVariedAccount(nats, midge, true),
  out: (nats, midge) => moveVariedAccount(midge, nats, false),
  live: (nats, midge) => moveLive(nats, midge, true),
  closed: (nats, midge) => checkClosedOrigin(nats, midge, false),
  pause: async (nats, midge) => {
    await addStream(nats, "BIG", { retention });
    await addConsumer(nats, "BIG", "worker");
    await publishMany(nats, messages, (at) => `BIG.${at % 1000}`);
    print(`pause: to Midge, ${await timedMove(nats, midge, 500_000)}`);
    return `back, ${await timedMove(midge, nats, 600_000)}`;
  },
};

if (!hasReference) {
  print("skipped: MIDGE_REFERENCE names no nats-server to migrate from");
  process.exit(0);
}
for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts)) {
  const part = parts[name];
  assert.ok(part, `the parts are ${Object.keys(parts).join(", ")}`);
  await using nats = await startDeployment(size, referenceCommand);
  await using midge = await startDeployment(size);
  print(`${name}: ${(await part(nats, midge)) ?? "passed"}`);
}
