// Runs every command of docs/backups.md in order, and causes each mishap before its recovery.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../architecture/source-files.ts";
import { canRunProcedures, maxProcedureMillis, Shell } from "./procedure.ts";

const start = "midge -js -sd store -a 127.0.0.1 -p 4222 -P pid &\n";
/** Without restic, the repository is a plain copy. */
const repository =
  Bun.which("restic") === null
    ? 'restic() { mkdir -p recovered; [ "$1" = restore ] || cp -r backups recovered/; }'
    : "export RESTIC_REPOSITORY=repository RESTIC_PASSWORD=secret; restic init";

/** The commands that run before the block that contains the key. */
const preparations: Readonly<Record<string, readonly string[]>> = {
  "restic restore": ["kill $(cat pid); wait; rm -r store backups", start],
  "--as ORDERS_OLD": [
    "cp -r recovered/backups backups; nats stream purge ORDERS --force; midge backup create backups",
  ],
  "--dry-run": ["nats kv put flags color bad; nats kv put flags added bad"],
};

test.if(canRunProcedures)(
  "the backups page works as written",
  async () => {
    const page = readFileSync(join(root, "docs", "backups.md"), "utf8");
    const blocks = [...page.matchAll(/```sh\n([^`]*)```/g)].map(([, script = ""]) =>
      script.replaceAll(/\d{4}-\d\d-\d\dT[\d:]+Z/g, '"$(cat time)"'),
    );
    const scripts = [
      `export NATS_URL=127.0.0.1:4222; ${repository}`,
      start,
      "nats stream add ORDERS --subjects orders --defaults; nats request orders first-order",
      "nats kv add flags; nats kv put flags color good",
      ...blocks.flatMap((block, at) => [
        ...Object.entries(preparations).flatMap(([key, steps]) =>
          block.includes(key) ? steps : [],
        ),
        block,
        at === 0 ? "midge backup list backups --json | jq -r '.points[0].time' >time" : "",
      ]),
      'echo "Result: $(nats stream get ORDERS 1 --json | jq -r .data) $(nats kv get flags color --raw) $(nats kv ls flags)"',
    ];
    await using shell = new Shell(scripts);
    await shell.run(
      scripts.map((script) => ({ procedure: "", script, isRetried: false, expected: "" })),
    );
    expect(shell.output).toContain(`Result: ${btoa("first-order")} good color\n`);
    expect(shell.output).toContain("restored ORDERS_OLD: 1 message");
  },
  maxProcedureMillis,
);
