// Official clients and a real server while the OpenID Connect provider is down or slow.

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { connectAsync } from "mqtt";
import { createServer } from "../../src/index.ts";
import { freePort } from "../support/held-ports.ts";
import { TestIssuer } from "../support/oidc-issuer.ts";
import { RawClient } from "../support/raw-client.ts";
import { waitUntil } from "../support/wait-until.ts";

const loopback = { host: "127.0.0.1", port: 0 };

test("a client keeps trying until the keys arrive, and /healthz reports their absence", async () => {
  using issuer = TestIssuer.serve();
  issuer.isDown = true;
  const mqttPort = freePort();
  const config = `oidc: ${issuer.entry("{}")}\nhttp: "127.0.0.1:-1"\nmqtt { listen: "127.0.0.1:${mqttPort}" }`;
  await using server = await createServer({ ...loopback, config, jetStream: true });
  const health = async (query = ""): Promise<number> =>
    (await fetch(`${server.monitorUrl}/healthz${query}`)).status;
  const token = issuer.token();
  using first = await RawClient.open(server.port, null);
  first.send(`CONNECT {"auth_token":"${token}"}\r\n`);
  expect(await first.untilClosed()).toContain("-ERR 'Login Temporarily Unavailable'");
  const login = { username: "any", password: token, reconnectPeriod: 0 };
  expect(await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, login).catch(String)).toContain(
    "Server unavailable",
  );
  expect([
    await health(),
    await health("?js-server-only=true"),
    await health("?js-enabled-only=true"),
  ]).toEqual([503, 200, 200]);

  let attempts = 0;
  const client = await connect({
    servers: server.url,
    token,
    // nats.js notices a connection that closes during the login only at this timeout.
    timeout: 500,
    waitOnFirstConnect: true,
    maxReconnectAttempts: 300,
    reconnectDelayHandler: () => {
      issuer.isDown = ++attempts < 3;
      return 50;
    },
  });
  expect(await health()).toBe(200);
  await client.close();
});

test("a server with a store directory admits tokens after a restart during an outage", async () => {
  using issuer = TestIssuer.serve();
  const directory = mkdtempSync(join(tmpdir(), "midge-oidc-"));
  try {
    for (const isDown of [false, true]) {
      issuer.isDown = isDown;
      const config = `oidc: ${issuer.entry("{}")}\njetstream { store_dir: "${directory}" }`;
      await using server = await createServer({ ...loopback, config });
      const client = await connect({ servers: server.url, token: issuer.token() });
      expect(client.isClosed()).toBe(false);
      await client.close();
    }
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("a login that waits for the keys outlasts the login timeout", async () => {
  using issuer = TestIssuer.serve();
  const slow = Promise.withResolvers<void>();
  issuer.beforeResponse = () => slow.promise;
  const config = `oidc: ${issuer.entry("{}")}\nauthorization { timeout: 1 }`;
  await using server = await createServer({ ...loopback, config });
  using waiting = await RawClient.open(server.port, null);
  waiting.send(`CONNECT {"auth_token":"${issuer.token()}"}\r\nPING\r\n`);
  // A connection that was opened later shows when the timeout has passed.
  using silent = await RawClient.open(server.port, null);
  await waitUntil("the login timeout", () => silent.isClosed, 15_000);
  slow.resolve();
  expect(await waiting.until("PONG")).not.toContain("-ERR");
});
