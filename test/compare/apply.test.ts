// Tests `midge apply` and `midge definitions` against nats-server.

import { test } from "bun:test";
import { apply, checkApply } from "../support/apply-scenario.ts";
import {
  checkRejectedMove,
  checkSourceEditThroughLeaf,
} from "../support/definitions/on-both-servers.ts";
import { checkEstates, checkUnusualEntries } from "../support/definitions/round-trip.ts";
import { checkUpdates } from "../support/definitions/update-run.ts";
import { scaled, seeds } from "../support/seeds.ts";
import { ServerProcess } from "../support/server-process.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

test.if(hasReference)(
  `apply creates, updates and protects the streams of nats-server${skipNote}`,
  async () => {
    await using server = await ServerProcess.start({
      command: referenceCommand,
      config: "jetstream { store_dir: js }",
    });
    await checkApply(server.url, 1);
  },
  60_000,
);

test.if(hasReference)(
  `a subject returns to its stream if nats-server rejects the new one${skipNote}`,
  async () => {
    await using server = await ServerProcess.start({
      command: referenceCommand,
      config: "jetstream { store_dir: js, max_file_store: 100MB }",
    });
    await apply(server.url, { streams: [{ name: "OLD", subjects: ["a.>"] }] });
    await checkRejectedMove(server.url);
  },
  60_000,
);

test.if(hasReference)(
  `a wider source on a nats-server hub needs --force through a Midge leaf node too${skipNote}`,
  () => checkSourceEditThroughLeaf(referenceCommand, /repeat messages on nats-server.*exit 1$/s),
  60_000,
);

const limitMillis = 120_000 + scaled(120_000);

test.if(hasReference)(
  `the printed definitions of an estate on nats-server match it, and create it again${skipNote}`,
  () => checkEstates(referenceCommand, seeds(6)),
  limitMillis,
);

test.if(hasReference)(
  `the printed definitions of nats-server have buckets, and no ephemeral or internal entries${skipNote}`,
  () => checkUnusualEntries(referenceCommand),
  limitMillis,
);

test.if(hasReference)(
  `updates that pass without --force lose and repeat no message on nats-server${skipNote}`,
  () => checkUpdates(referenceCommand, seeds(8)),
  limitMillis,
);
