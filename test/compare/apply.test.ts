// Tests `midge apply` against nats-server.

import { test } from "bun:test";
import { checkApply } from "../support/apply-scenario.ts";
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
