// Tests that a growing server collects old garbage. It depends on details of the runtime, which
// differ between the builds.

import { expect, test } from "bun:test";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const garbageSource = readFileSync(join(import.meta.dir, "../support/old-garbage.ts"), "utf8");

/** A trimmed executable refuses --preload, so this runs the code through the debugger. */
async function evaluate(socketPath: string, source: string): Promise<void> {
  const expression = `{ ${new Bun.Transpiler({ loader: "ts" }).transformSync(source)} }`;
  const socket = new WebSocket(`ws+unix://${socketPath}`);
  await once(socket, "open");
  socket.send(JSON.stringify({ id: 1, method: "Runtime.evaluate", params: { expression } }));
  const [{ data }] = await once(socket, "message");
  socket.close();
  expect(JSON.parse(data)).toMatchObject({ id: 1, result: { wasThrown: false } });
}

test.skipIf(process.platform !== "linux").each([
  ["without limits", []],
  ["with 100 GiB of address space", ["sh", "-c", `ulimit -v ${100 * 2 ** 20}; exec "$@"`, "sh"]],
])(
  "a growing server frees old objects %s",
  async (_, prefix) => {
    using directory = temporaryDirectory();
    const socketPath = join(directory.path, "debugger");
    await using server = await ServerProcess.start({
      command: [...prefix, "env", `BUN_INSPECT=ws+unix://${socketPath}`, ...serverCommand()],
    });
    await waitUntil("the debugger's socket", () => existsSync(socketPath));
    await evaluate(socketPath, garbageSource);
    for (const round of [1, 2, 3, 4]) {
      server.signal("SIGWINCH");
      const report = `freed the garbage of round ${round}`;
      await waitUntil(report, () => server.log().includes(report), 20_000);
    }
    expect(server.log()).not.toMatch(/\[(?:ERR|WRN|FTL)\]/);
  },
  120_000,
);
