// Tests accounts in mixed clusters of Midge and nats-server. Only exported messages cross accounts
// between servers, also if an account has dedicated routes.

import { describe, expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const config = `
accounts {
  A { users: [{ user: a, password: p }], exports: [{ service: ask }, { stream: "feed.>" }] }
  B { users: [{ user: b, password: p }]
      imports: [{ service: { account: A, subject: ask } }, { stream: { account: A, subject: "feed.>" }, prefix: from }] }
}`;
const mixes = hasReference ? ["mr", "rm", "mm"] : ["mm"];

function startMix(mix: string, cluster: string): Promise<ServerMesh> {
  const commands = { m: serverCommand(), r: referenceCommand };
  return ServerMesh.start(
    Array.from(mix, (letter) => ({
      config,
      cluster,
      command: letter === "m" ? commands.m : commands.r,
    })),
  );
}

function user(mesh: ServerMesh, index: number, name: string): Promise<NatsConnection> {
  const { port } = mesh.at(index);
  return connect({ port, user: name, pass: "p", ignoreClusterUpdates: true });
}

describe(`accounts in a cluster${skipNote}`, () => {
  const rows = mixes.flatMap((mix) => [
    [mix, "on shared connections", ""],
    [mix, "on connections of their own", "accounts: [A, B]"],
    [mix, "on one connection", "pool_size: -1"],
  ]);

  test.each(rows)("%s, %s", async (mix = "", _what = "", cluster = "") => {
    await using mesh = await startMix(mix, cluster);
    for (const [here, there] of [
      [0, 1],
      [1, 0],
    ] as const) {
      await using offering = await user(mesh, here, "a");
      await using taking = await user(mesh, there, "b");
      offering.subscribe("ask", {
        callback: (_error, message) => void message.respond(`${message.string()}!`),
      });
      const heard: string[] = [];
      taking.subscribe("from.feed.*", {
        callback: (_error, message) => void heard.push(`${message.subject} ${message.string()}`),
      });
      await Promise.all([offering.flush(), taking.flush()]);
      const answer = await waitUntil("an answer", () =>
        taking.request("ask", "who", { timeout: 500 }).catch(() => null),
      );
      expect(answer.string()).toBe("who!");
      await waitUntil("the feed", async () => {
        offering.publish("feed.x", "1");
        await offering.flush();
        return heard.length > 0;
      });
      expect(heard[0]).toBe("from.feed.x 1");
      await expect(taking.request("feed.x", "", { timeout: 500 })).rejects.toThrow("no responders");
    }
  });
});
