// Tests the `top` command, /loadz and CPU profiles against running servers.

import { expect, test } from "bun:test";
import { connect } from "@nats-io/transport-node";
import { Profile } from "pprof-format";
import { BunHost } from "../../src/host/bun-host.ts";
import { commandResult } from "../support/run-command.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const host: BunHost = new BunHost("midge");
const config = `accounts {
  $SYS { users: [{ user: admin, password: secret }] }
  RED { users: [{ user: red, password: secret }] }
  PING { users: [{ user: ping, password: secret }] }
}`;

async function work({ url }: ServerProcess, user: string, name: string): Promise<void> {
  await using client = await connect({ servers: url, user, pass: "secret", name });
  for (let round = 0; round < 200; round++) {
    client.publish("work", "x");
    await client.flush();
  }
}

async function top(...args: readonly string[]): Promise<string> {
  const { text, code } = await commandResult(host, ["top", ...args]);
  return `${text}exit ${code}`;
}

test("the system account and the monitoring port show the cluster, and a user only its account", async () => {
  await using mesh = await ServerMesh.start([{ config }, { config }]);
  const { port, monitoringPort } = mesh.at(0);
  const as = (user: string): string[] => ["-s", `${user}:secret@127.0.0.1:${port}`];
  const after = async (...args: readonly string[]): Promise<string> => {
    await work(mesh.at(0), "ping", "ping-client");
    await work(mesh.at(1), "red", "rød\x1b[2J");
    return await top(...args);
  };
  for (const args of [as("admin"), [`http://127.0.0.1:${monitoringPort}`]]) {
    const isComplete = (shown: string): boolean =>
      shown.includes("rød") && shown.includes("ping-client");
    const text = await waitUntil(
      "both servers",
      () => after(...args).then((all) => isComplete(all) && all),
      60_000,
    );
    expect(text).toMatch(/ s1 +rød\?\[2J +Client +\d+ +red +RED +127\.0\.0\.1:\d+\n/);
    expect(text).not.toContain("\x1b");
    expect(text).toEndWith("exit 0");
  }
  const own = await after(...as("ping"));
  expect(own).toContain("s0: busy with account PING for");
  expect(own).toContain("ping-client");
  expect(own).not.toMatch(/RED|rød|\$SYS|Route|HTTP/);
  expect(await top(...as("ping"), "--account", "RED")).toBe(
    "error: this user can see only the account PING\nexit 1",
  );
  expect(await top(`:${monitoringPort}`, "--name", "s9")).toMatch(
    /^error: .*s9 sent no report.*\nexit 1$/,
  );
}, 120_000);

test("in a terminal it redraws within the screen until it is interrupted", async () => {
  await using server = await ServerProcess.start({ config, monitoring: true });
  const stopped = Promise.withResolvers<void>();
  const writes: string[] = [];
  const print = (text: string): void => {
    if (writes.push(text) === 3) {
      stopped.resolve();
    }
  };
  const deps = { print, terminal: { rows: 12 }, interrupted: () => stopped.promise };
  expect((await commandResult(host, ["top", `:${server.monitoringPort}`], deps)).code).toBe(0);
  const [opening, first = "", second = "", closing] = writes;
  expect([opening, closing]).toEqual([
    expect.stringContaining("?1049h"),
    expect.stringContaining("?1049l"),
  ]);
  for (const screen of [first, second]) {
    expect(screen).toContain("KIND OF WORK");
    expect(screen.split("\n").length).toBeLessThanOrEqual(12);
  }
}, 60_000);

test("the shares of /loadz add up, other sites cannot read it, and /metrics has the totals", async () => {
  await using server = await ServerProcess.start({ config, monitoring: true });
  const get = (path: string, headers: Record<string, string> = {}): Promise<Response> =>
    fetch(`http://127.0.0.1:${server.monitoringPort}${path}`, { headers });
  await work(server, "ping", "first");
  await work(server, "red", "second");
  const load = await server.page("/loadz?limit=1");
  expect(load["busy"]).toBeGreaterThan(0);
  for (const list of ["accounts", "connections", "streams", "kinds"]) {
    const entries = load[list] as readonly { share: number }[];
    expect(entries.length).toBeLessThanOrEqual(3);
    expect(entries.reduce((sum, { share }) => sum + share, 0)).toBeCloseTo(Number(load["busy"]), 4);
  }
  const foreign = await get("/loadz", { Origin: "https://other.test" });
  expect(foreign.headers.get("Access-Control-Allow-Origin")).toBeNull();
  const series = [
    /^midge_account_busy_seconds_total\{.*account="RED".*\} \d/m,
    /^midge_busy_seconds_total\{.*kind="messaging"\} \d/m,
  ];
  const hasSeries = async (): Promise<boolean> => {
    const text = await (await get("/metrics")).text();
    return series.every((pattern) => pattern.test(text));
  };
  await waitUntil("the totals", hasSeries, 30_000, 200);
}, 60_000);

test("only the system account gets a CPU profile, one at a time, with the names of functions", async () => {
  await using server = await ServerProcess.start({ config });
  await using admin = await connect({ servers: server.url, user: "admin", pass: "secret" });
  await using red = await connect({ servers: server.url, user: "red", pass: "secret" });
  const [subject, body] = ["$SYS.REQ.SERVER.PING.PROFILEZ", '{"name":"cpu","duration":2000000000}'];
  await expect(red.request(subject, body)).rejects.toThrow("no responders");
  const request = async (): Promise<{ profile: string; error: string }> =>
    (await admin.request(subject, body, { timeout: 30_000 })).json<{
      data: { profile: string; error: string };
    }>().data;
  let isRecording = true;
  const recorded = request().finally(() => {
    isRecording = false;
  });
  expect((await request()).error).toContain("already in use");
  while (isRecording) {
    await admin.request("$SYS.REQ.SERVER.PING.VARZ", "", { timeout: 30_000 });
  }
  const profile = Profile.decode(Bun.gunzipSync(Uint8Array.fromBase64((await recorded).profile)));
  expect(profile.function.map(({ name }) => profile.stringTable.strings[Number(name)])).toContain(
    "route",
  );
  expect((await request()).error).toBe("");
}, 90_000);
