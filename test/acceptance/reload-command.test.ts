// Tests that `-sl reload` and the systemd unit's reload command report the outcome of a reload.

import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { ServerProcess, serverCommand } from "../support/server-process.ts";

const unit = readFileSync(new URL("../../deploy/midge.service", import.meta.url), "utf8");
const reloadFlags = /^ExecReload=\S+\/midge (.*)$/m.exec(unit)?.[1] ?? "";

async function reload(pid: number): Promise<readonly [code: number, stderr: string]> {
  const flags = reloadFlags.replace(/\$\{MAINPID\}/, `${pid}`).split(" ");
  const child = Bun.spawn([...serverCommand(), ...flags], { stderr: "pipe" });
  return [await child.exited, await child.stderr.text()];
}

function users(...names: readonly string[]): string {
  return `authorization { users: [${names.map((name) => `{ user: ${name}, password: p }`)}] }`;
}

test.skipIf(process.platform !== "linux")(
  "fails with the reason of a rejected reload, and otherwise returns when the change is in effect",
  async () => {
    await using server = await ServerProcess.start({ config: users("ann", "bob") });
    const reloadTo = (text: string): ReturnType<typeof reload> => {
      writeFileSync(join(server.directory, "server.conf"), text);
      return reload(server.pid);
    };
    const logIn = async (): Promise<void> =>
      (await connect({ servers: server.url, user: "bob", pass: "p" })).close();
    expect(await reloadTo(`max_pending: 128MB\n${users("ann")}`)).toEqual([
      1,
      expect.stringContaining("config reload not supported"),
    ]);
    expect(await reloadTo(`größe: 1\n${users("ann")}`)).toEqual([
      1,
      expect.stringContaining("größe"),
    ]);
    await logIn();
    expect(await reloadTo(users("ann"))).toEqual([0, ""]);
    await expect(logIn()).rejects.toThrow("Authorization Violation");
    const together = await Promise.all([reload(server.pid), reload(server.pid)]);
    expect(together.map(([code]) => code)).toEqual([0, 0]);
  },
);

test("says that it has only sent the signal to a process that reports no outcome", async () => {
  await using other = Bun.spawn(["sleep", "120"]);
  expect(await reload(other.pid)).toEqual([0, expect.stringContaining("only sent the signal")]);
  await other.exited;
  expect(other.signalCode).toBe("SIGHUP");
});
