// Tests that the log names the user who destroys data through the dashboard, the HTTP gateway or
// `midge apply`, and that it contains no secret.

import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunHost } from "../../src/host/bun-host.ts";
import { basic, TestGateway } from "../support/http-gateway.ts";
import { commandResult } from "../support/run-command.ts";
import { waitUntil } from "../support/wait-until.ts";

test("the dashboard, the HTTP gateway and midge apply leave lines with user and address", async () => {
  using resources = new DisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "midge-removals-"));
  resources.defer(() => rmSync(directory, { recursive: true }));
  const [logFile, definitions] = [join(directory, "log"), join(directory, "streams.json")];
  await using gateway = await TestGateway.startDirect(
    `log_file: ${JSON.stringify(logFile)}\nauthorization { user: ann, password: hunter2 }`,
  );
  const { url, monitorUrl } = gateway.server;
  const login = ["-s", url, "--user", "ann", "--password", "hunter2"];
  for (const limit of [10, 1]) {
    writeFileSync(definitions, JSON.stringify({ streams: [{ name: "S", max_msgs: limit }] }));
    const args = ["apply", definitions, "--force", ...login];
    expect((await commandResult(new BunHost("midge"), args)).code).toBe(0);
  }
  for (const method of ["POST", "DELETE"]) {
    await fetch(`${gateway.url}/v1/kvm/buckets/b`, { method, headers: basic("ann", "hunter2") });
  }
  const post = async (name: string, body: object, secret = ""): Promise<Record<string, string>> => {
    const headers = { "content-type": "application/json", "midge-session": secret };
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    const response = await fetch(`${monitorUrl}/dashboard/${name}`, init);
    return (await response.json()) as Record<string, string>;
  };
  const begun = await post("login", {});
  const { session } = await post("login", { login: begun["login"], user: "ann", pass: "hunter2" });
  await post("request", { subject: "$JS.API.STREAM.DELETE.S" }, session);
  const log = await waitUntil("the last line", () => {
    const text = readFileSync(logFile, "utf8");
    return text.includes("> S' was deleted") && text;
  });
  const by =
    /stream '\$G > (\w+)' was (\w+).* by user "ann", account "\$G", host "127\.0\.0\.1", cid \d+, name "(.*?)"/g;
  expect(Array.from(log.matchAll(by), (match) => match.slice(1).join(" "))).toEqual([
    "S limited midge",
    "KV_b deleted http-gateway",
    "S deleted dashboard",
  ]);
  expect(log).not.toContain("hunter2");
}, 60_000);
