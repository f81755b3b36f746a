// Tests that a growing server collects old garbage. It depends on details of the runtime, which
// differ between the builds.

import { expect, test } from "bun:test";
import { join } from "node:path";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const preload = `BUN_OPTIONS=--preload=${join(import.meta.dir, "../support/old-garbage.ts")}`;

test.skipIf(process.platform !== "linux").each([
  ["without limits", []],
  ["with 100 GiB of address space", ["sh", "-c", `ulimit -v ${100 * 2 ** 20}; exec "$@"`, "sh"]],
])(
  "a growing server frees old objects %s",
  async (_, prefix) => {
    await using server = await ServerProcess.start({
      command: [...prefix, "env", preload, ...serverCommand()],
    });
    for (const round of [1, 2, 3, 4]) {
      server.signal("SIGWINCH");
      const report = `freed the garbage of round ${round}`;
      await waitUntil(report, () => server.log().includes(report), 20_000);
    }
    expect(server.log()).not.toMatch(/\[(?:ERR|WRN|FTL)\]/);
  },
  120_000,
);
