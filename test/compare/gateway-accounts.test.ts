// Tests accounts across gateways in every mix of Midge and nats-server. JWTs stored in one cluster
// are found from the others, exports cross gateways, and reloads change accounts while gateways
// stay connected.

import { describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { type ServerProcess, serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const mixes = hasReference ? ["mm", "mr", "rm"] : ["mm"];

function startClusters(mix: string, ...configs: readonly string[]): Promise<Supercluster> {
  return Supercluster.start(
    ["east", "west"].map((name, index) => ({
      name,
      config: configs[index] ?? configs[0] ?? "",
      commands: [mix[index] === "m" ? serverCommand() : referenceCommand],
    })),
  );
}

function byToken({ port }: ServerProcess, credentials: Uint8Array): Promise<NatsConnection> {
  const authenticator = credsAuthenticator(credentials);
  return connect({ port, authenticator, ignoreClusterUpdates: true });
}

function byName({ port }: ServerProcess, user: string): Promise<NatsConnection> {
  return connect({ port, user, pass: "p", ignoreClusterUpdates: true });
}

async function untilAnswered(
  asking: NatsConnection,
  answering: NatsConnection,
  subject = `asked.${crypto.randomUUID()}`,
): Promise<void> {
  const subscription = answering.subscribe(subject, {
    callback: (_error, message) => void message.respond("yes"),
  });
  const answer = await waitUntil("an answer", () =>
    asking.request(subject, "", { timeout: 500 }).catch(() => null),
  );
  expect(answer.string()).toBe("yes");
  subscription.unsubscribe();
}

const offers = (exports: string, imports: string): string => `accounts {
  A { users: [{ user: a, password: p }], exports: [${exports}] }
  B { users: [{ user: b, password: p }], imports: [${imports}] }
}`;
const askExport = "{ service: ask }";
const askImport = "{ service: { account: A, subject: ask } }";

describe(`accounts across gateways${skipNote}`, () => {
  test.each(mixes)("a JWT that only one cluster has is found: %s", async (mix) => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const resolver = '{ type: full, dir: "tokens" }';
    const known = operator.config({ [account.id]: account.token() }, resolver);
    await using all = await startClusters(mix, known, operator.config({}, resolver));
    const clients = await Promise.all(
      ["east", "west"].map((region) =>
        waitUntil("the account", () =>
          byToken(all.at(region), account.credentials()).catch(() => null),
        ),
      ),
    );
    const [east, west] = clients as [NatsConnection, NatsConnection];
    await untilAnswered(east, west);
    await untilAnswered(west, east);
    await Promise.all(clients.map((client) => client.close()));
  });

  test.each(mixes)(
    "service and stream imports work across gateways, including those that a reload adds: %s",
    async (mix) => {
      await using all = await startClusters(mix, offers(askExport, askImport));
      const [east, west] = [all.at("east"), all.at("west")];
      const clients = await Promise.all([
        byName(east, "a"),
        byName(west, "a"),
        byName(east, "b"),
        byName(west, "b"),
      ]);
      const [eastA, westA, eastB, westB] = clients;
      await untilAnswered(eastB, westA, "ask");
      await untilAnswered(westB, eastA, "ask");
      for (const server of [east, west]) {
        const file = join(server.directory, "server.conf");
        const before = await Bun.file(file).text();
        const more = offers(
          `${askExport}, { service: more }, { stream: "feed.>" }`,
          `${askImport}, { service: { account: A, subject: more } }, { stream: { account: A, subject: "feed.>" } }`,
        );
        writeFileSync(file, before.replace(offers(askExport, askImport), more));
        server.signal("SIGHUP");
        await waitUntil("the reload", () => /Reloaded server configuration/.test(server.log()));
      }
      await untilAnswered(eastB, westA, "more");
      await untilAnswered(westB, eastA, "more");
      const heard: string[] = [];
      westB.subscribe("feed.*", {
        callback: (_error, message) => void heard.push(message.string()),
      });
      await waitUntil("the feed", async () => {
        eastA.publish("feed.x", "news");
        await eastA.flush();
        return heard.length > 0;
      });
      expect(heard[0]).toBe("news");
      const file = join(west.directory, "server.conf");
      const other = (await Bun.file(file).text()).replace(
        "gateway {",
        "gateway { connect_retries: 9,",
      );
      writeFileSync(file, other);
      west.signal("SIGHUP");
      await waitUntil("the refusal", () =>
        west.log().includes("config reload not supported for Gateway"),
      );
      await untilAnswered(eastB, westA, "more");
      for (const server of [east, west]) {
        expect(server.log()).not.toMatch(/Gateway connection closed/);
      }
      await Promise.all(clients.map((client) => client.close()));
    },
  );
});
