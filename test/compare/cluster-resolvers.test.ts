// Tests JWT accounts in mixed clusters of Midge and nats-server. A JWT pushed to one server must
// take effect on all of them, immediately or when they restart.

import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { seesOthers } from "../support/server-mesh.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { signToken, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const mixes = hasReference ? ["mm", "mr", "rm"] : ["mm"];
const home = mkdtempSync(join(tmpdir(), "midge-resolvers-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

interface Answer {
  readonly data?: { readonly code: number; readonly message: string };
  readonly error?: { readonly description: string };
}

class Pair {
  readonly operator: TestOperator = new TestOperator();
  readonly #mix: string;
  readonly #directory: string = mkdtempSync(join(home, "pair-"));

  constructor(mix: string) {
    this.#mix = mix;
  }

  /** The second one dials the first. */
  async start(index: number, resolver: string, first?: ServerProcess): Promise<ServerProcess> {
    const command = this.#mix[index] === "m" ? serverCommand() : referenceCommand;
    const directory = join(this.#directory, String(index));
    const routes = first === undefined ? "" : `routes: ["nats://127.0.0.1:${first.clusterPort}"]`;
    const accounts = this.operator.config({}, resolver.replace("{", `{ dir: "${directory}",`));
    const cluster = `cluster { name: mesh, listen: "127.0.0.1:-1", ${routes} }`;
    const config = `server_name: s${index}\n${cluster}\n${accounts}`;
    const server = await ServerProcess.start({ command, config, monitoring: true });
    for (const one of first === undefined ? [] : [first, server]) {
      await seesOthers(one, 1);
    }
    return server;
  }
}

function login(server: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  const { port } = server;
  return connect({ port, reconnect: false, authenticator, ignoreClusterUpdates: true });
}

/** Sends a request and waits for the responses of all servers, as tools do. */
async function askAll(system: NatsConnection, subject: string, body: string): Promise<Answer[]> {
  const answers: Answer[] = [];
  const options = { strategy: "count", maxMessages: 2, maxWait: 5000 } as const;
  for await (const message of await system.requestMany(subject, body, options)) {
    answers.push(message.json<Answer>());
  }
  return answers;
}

/** Waits until each server knows the other's subscriptions. */
async function heardByBoth(system: NatsConnection): Promise<void> {
  await waitUntil("answers of two servers", async () => {
    const options = { strategy: "count", maxMessages: 2, maxWait: 500 } as const;
    let count = 0;
    for await (const _ of await system.requestMany("$SYS.REQ.CLAIMS.LIST", "", options)) {
      count += 1;
    }
    return count === 2;
  });
}

const update = "$SYS.REQ.CLAIMS.UPDATE";
const codes = (answers: readonly Answer[]): unknown[] => answers.map(({ data }) => data?.code);

describe(`resolvers in a cluster${skipNote}`, () => {
  test.each(mixes)("pushes and deletions take effect on all servers: %s", async (mix) => {
    const pair = new Pair(mix);
    const { operator } = pair;
    const resolver = "{ type: full, allow_delete: true }";
    await using first = await pair.start(0, resolver);
    await using second = await pair.start(1, resolver, first);
    const system = await login(first, operator.system.credentials());
    await heardByBoth(system);

    const account = operator.account("A");
    expect(codes(await askAll(system, update, account.token()))).toEqual([200, 200]);
    const user = createUser();
    const clients = [
      await login(first, account.credentials({}, {}, user)),
      await login(second, account.credentials({}, {}, user)),
    ];
    const revocations = { [user.getPublicKey()]: Math.floor(Date.now() / 1000) };
    expect(codes(await askAll(system, update, account.token({ revocations })))).toEqual([200, 200]);
    for (const client of clients) {
      expect(String(await client.closed())).toMatch(/revoked/i);
    }

    const stays = await login(second, account.credentials());
    const subject = operator.keys.getPublicKey();
    const removal = { kind: "generic", subject, nats: { accounts: [account.id] } };
    const request = signToken(operator.keys, removal);
    expect(codes(await askAll(system, "$SYS.REQ.CLAIMS.DELETE", request))).toEqual([200, 200]);
    await stays.closed();
    await expect(login(second, account.credentials())).rejects.toThrow(/authorization/i);
    await system.close();
  });

  test.each(mixes)("a server that was down catches up: %s", async (mix) => {
    const pair = new Pair(mix);
    const { operator } = pair;
    // Midge synchronizes as soon as the route reconnects, long before this interval elapses.
    const resolver = `{ type: full, interval: ${mix === "mr" ? '"1s"' : '"1m"'} }`;
    await using first = await pair.start(0, resolver);
    const account = operator.account("A");
    const user = createUser();
    const revoked = account.credentials({}, {}, user);
    {
      await using second = await pair.start(1, resolver, first);
      const system = await login(second, operator.system.credentials());
      await heardByBoth(system);
      const old = account.token({}, { iat: Math.floor(Date.now() / 1000) - 60 });
      expect(codes(await askAll(system, update, old))).toEqual([200, 200]);
      await system.close();
    }
    await seesOthers(first, 0);
    const system = await login(first, operator.system.credentials());
    const revocations = { [user.getPublicKey()]: Math.floor(Date.now() / 1000) };
    const newest = account.token({ revocations });
    expect((await system.request(update, newest)).json<Answer>().data?.code).toBe(200);

    await using second = await pair.start(1, resolver, first);
    await waitUntil("the revocation", async () => {
      const client = await login(second, revoked).catch(() => null);
      await client?.close();
      return client === null;
    });
    await (await login(second, account.credentials())).close();
    await system.close();
  });

  test.each(mixes)(
    "a cache resolver asks other servers, and quickly detects an unknown account: %s",
    async (mix) => {
      const pair = new Pair(mix);
      const { operator } = pair;
      await using first = await pair.start(0, "{ type: full }");
      await using second = await pair.start(1, '{ type: cache, timeout: "4s" }', first);
      const system = await login(first, operator.system.credentials());
      await heardByBoth(system);
      const account = operator.account("A");
      const answers = await askAll(system, update, account.token());
      expect(answers.map(({ data }) => data?.message).sort()).toEqual([
        expect.stringMatching(/^jwt update (cache )?skipped$/),
        "jwt updated",
      ]);
      const client = await login(second, account.credentials());
      const began = performance.now();
      await expect(login(second, operator.account("B").credentials())).rejects.toThrow(/auth/i);
      expect(performance.now() - began).toBeLessThan(3000);
      expect(codes(await askAll(system, update, account.token({ limits: { conn: 0 } })))).toEqual([
        200, 200,
      ]);
      await client.closed();
      await system.close();
    },
  );

  test.each(mixes)("JWTs from the configuration are updated by events: %s", async (mix) => {
    const pair = new Pair(mix);
    const { operator } = pair;
    const account = operator.account("A");
    const config = operator.config({ [account.id]: account.token() });
    const cluster = 'name: mesh, listen: "127.0.0.1:-1"';
    const start = (index: number, routes = ""): Promise<ServerProcess> =>
      ServerProcess.start({
        command: mix[index] === "m" ? serverCommand() : referenceCommand,
        config: `server_name: s${index}\ncluster { ${cluster}, ${routes} }\n${config}`,
        monitoring: true,
      });
    await using first = await start(0);
    await using second = await start(1, `routes: ["nats://127.0.0.1:${first.clusterPort}"]`);
    await seesOthers(second, 1);
    const system = await login(first, operator.system.credentials());
    const client = await login(second, account.credentials());
    const newest = account.token({ limits: { conn: 0 } });
    await waitUntil("the event to be heard", async () => {
      system.publish(`$SYS.ACCOUNT.${account.id}.CLAIMS.UPDATE`, newest);
      await system.flush();
      return client.isClosed();
    });
    await system.close();
  });
});
