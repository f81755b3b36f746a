// Tests JWT accounts with dedicated routes between Midge and nats-server. The accounts are either
// preloaded or pushed at runtime.

import { describe, expect, test } from "bun:test";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { type ServerProcess, serverCommand } from "../support/server-process.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const mixes = hasReference ? ["mm", "mr", "rm"] : ["mm"];

function startMix(mix: string, config: string, account: string): Promise<ServerMesh> {
  return ServerMesh.start(
    Array.from(mix, (letter) => ({
      config,
      cluster: `accounts: [${account}]`,
      command: letter === "m" ? serverCommand() : referenceCommand,
    })),
  );
}

function login({ port }: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  return connect({ port, authenticator, ignoreClusterUpdates: true });
}

/** Waits until requests are answered in both directions. */
async function untilAnswered(one: NatsConnection, other: NatsConnection): Promise<void> {
  for (const [asking, answering] of [
    [one, other],
    [other, one],
  ] as const) {
    const subject = `asked.${crypto.randomUUID()}`;
    answering.subscribe(subject, { callback: (_error, message) => void message.respond("yes") });
    const answer = await waitUntil("an answer", () =>
      asking.request(subject, "", { timeout: 500 }).catch(() => null),
    );
    expect(answer.string()).toBe("yes");
  }
}

interface Route {
  readonly account?: string;
  readonly out_msgs: number;
}

async function routesOf(server: ServerProcess, account: string): Promise<readonly Route[]> {
  const { routes } = (await server.page("/routez")) as unknown as {
    readonly routes: readonly Route[];
  };
  return routes.filter((route) => route.account === account);
}

describe(`JWT accounts with dedicated routes${skipNote}`, () => {
  test.each(mixes)("known from the start: %s", async (mix) => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const config = operator.config({ [account.id]: account.token() });
    await using mesh = await startMix(mix, config, account.id);
    const clients = [
      await login(mesh.at(0), account.credentials()),
      await login(mesh.at(1), account.credentials()),
    ] as const;
    await untilAnswered(...clients);
    for (const server of mesh.servers) {
      const [route, ...others] = await routesOf(server, account.id);
      expect(others).toEqual([]);
      expect(route?.out_msgs).toBeGreaterThan(0);
    }
    await Promise.all(clients.map((client) => client.close()));
  });

  test.each(mixes)("pushed while both run: %s", async (mix) => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const config = operator.config({}, '{ type: full, dir: "tokens" }');
    await using mesh = await startMix(mix, config, account.id);
    const system = await login(mesh.at(0), operator.system.credentials());
    await waitUntil("both to have it", async () => {
      const options = { strategy: "count", maxMessages: 2, maxWait: 500 } as const;
      let count = 0;
      const subject = "$SYS.REQ.CLAIMS.UPDATE";
      for await (const _ of await system.requestMany(subject, account.token(), options)) {
        count += 1;
      }
      return count === 2;
    });
    const clients = [
      await login(mesh.at(0), account.credentials()),
      await login(mesh.at(1), account.credentials()),
    ] as const;
    await untilAnswered(...clients);
    for (const server of mesh.servers) {
      expect((await routesOf(server, account.id))[0]?.out_msgs).toBeGreaterThan(0);
    }
    await Promise.all([system, ...clients].map((client) => client.close()));
  });
});
