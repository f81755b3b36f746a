// No password appears in the log at its most verbose, in a monitoring endpoint, or in the output of
// the config commands.

import { expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { createAccount } from "@nats-io/nkeys";
import { HeldPorts } from "../support/held-ports.ts";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const secret = "s3cret";
const configDialling = (address: string, nowhere = `r:${secret}@${address}`): string => `
  server_name: s
  http_auth { user: m, password: ${secret} }
  accounts {
    A { users: [{ user: auth, password: ${secret} }] }
    SYS { users: [{ user: sys, password: ${secret} }] }
  }
  system_account: SYS
  authorization {
    timeout: 15
    auth_callout { issuer: ${createAccount().getPublicKey()}, account: A, auth_users: [auth] }
  }
  cluster {
    name: c, listen: "127.0.0.1:-1", routes: ["nats://${nowhere}"]
    authorization { user: r, password: ${secret} }
  }
  gateway {
    name: c, listen: "127.0.0.1:-1", gateways: [{ name: d, url: "nats://${nowhere}" }]
    authorization { user: r, password: ${secret} }
  }
  leafnodes {
    listen: "127.0.0.1:-1"
    authorization { user: l, password: ${secret}, account: A }
    remotes: [
      { url: "nats://${nowhere}" }
      { url: "ws://${nowhere}", proxy { url: "http://${address}", username: p, password: ${secret} } }
    ]
  }`;
const endpoints = [
  "varz",
  "connz?auth=1&subs=detail&state=all",
  "routez",
  "gatewayz",
  "leafz",
  "accountz?acc=A",
  "healthz?details=1&leaf-remotes-connected=1",
  "metrics",
  "debug/vars",
];

test("passwords are not logged or shown", async () => {
  using held = new HeldPorts();
  const config = configDialling(`127.0.0.1:${held.takeClosing()}`);
  await using server = await ServerProcess.start({ config, monitoring: true, flags: ["-DVV"] });
  using service = await RawClient.open(server.port, { user: "auth", pass: secret });
  service.send("SUB $SYS.REQ.USER.AUTH 1\r\n");
  await service.roundTrip();
  using delegated = await RawClient.open(server.port, null);
  delegated.send(`CONNECT {"user":"ann","pass":"${secret}"}\r\n`);
  const request = /\r\n(eyJ[\w.-]+)\r\n/.exec(await service.until("eyJ"))?.[1] ?? secret;
  for (const port of [server.port, server.clusterPort]) {
    for (const line of [`CONECT {"pass":"${secret}"}`, `CONNECT {"pass":${secret}}`]) {
      using malformed = await RawClient.open(port, null);
      malformed.send(`${line}\r\n`);
      await malformed.untilClosed();
    }
  }
  server.signal("SIGHUP");
  await waitUntil("the reload", () => server.log().includes("Reloaded server configuration"));

  const texts = [server.log()];
  const headers = { authorization: `Basic ${btoa(`m:${secret}`)}` };
  for (const endpoint of endpoints) {
    const url = `http://127.0.0.1:${server.monitoringPort}/${endpoint}`;
    const response = await fetch(url, { headers });
    expect([200, 503]).toContain(response.status);
    texts.push(await response.text());
  }
  const file = readdirSync(server.directory).find((name) => name.endsWith(".conf")) ?? "";
  for (const command of ["show", "check"]) {
    const line = [...serverCommand(), "config", command, file];
    const { stdout, stderr, exitCode } = Bun.spawnSync(line, { cwd: server.directory });
    expect(exitCode).toBe(0);
    texts.push(`${stdout}${stderr}`);
  }
  const lines = texts.join("\n").split("\n");
  expect(lines.filter((line) => line.includes(secret) || line.includes(request))).toEqual([]);
}, 60_000);
