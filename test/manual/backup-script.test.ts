// Runs the deployment guide's backup script with a `midge` that fails in one of its steps.

import { expect, test } from "bun:test";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../architecture/source-files.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { canRunProcedures } from "./procedure.ts";

test.if(canRunProcedures).each(["create", "prune", "verify", "nothing"])(
  "the backup script takes every step, and reports it if %s fails",
  (step) => {
    using directory = temporaryDirectory();
    const script = join(directory.path, "backup.sh");
    copyFileSync(join(root, "deploy", "production", "backup.sh"), script);
    writeFileSync(
      join(directory.path, "site.sh"),
      `as_user() { shift; "$@"; }\nmidge() { echo "$2"; [ "$2" != ${step} ]; }\n`,
    );
    const { stdout, exitCode } = Bun.spawnSync(["bash", script]);
    expect([`${stdout}`, exitCode]).toEqual([
      "create\nprune\nverify\n",
      Number(step !== "nothing"),
    ]);
  },
);
