// Tests superclusters with TLS, discovered gateways, attached leaf nodes, and queue groups that
// lose their local members. Midge and nats-server run on either side.

import { describe, expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { leafnodePortOf, untilLinked } from "../support/leafnode-pair.ts";
import { memberTls, meshFiles } from "../support/mesh-certificates.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const midge = serverCommand();
const users = `
  accounts { X { users: [{ user: x, password: x }] }, S { users: [{ user: s, password: s }] } }
  system_account: S, no_auth_user: x`;

function answering(client: NatsConnection | undefined, subject: string, queue = ""): string[] {
  const heard: string[] = [];
  client?.subscribe(subject, {
    ...(queue === "" ? {} : { queue }),
    callback: (_error, message) => {
      heard.push(message.string());
      message.respond(`re ${message.string()}`);
    },
  });
  return heard;
}

async function ask(client: NatsConnection | undefined, subject: string): Promise<string> {
  const answer = await client?.request(subject, "hello", { timeout: 3000 });
  return answer?.string() ?? "";
}

describe.skipIf(!hasReference)(`gateways combined with other features${skipNote}`, () => {
  test.each([
    ["two midge servers and one nats-server", [midge, midge, referenceCommand]],
    ["two nats-servers and one midge", [referenceCommand, referenceCommand, midge]],
  ])(
    "gateways work with TLS, a password and discovery: %s",
    async (_name, commands) => {
      const gateway = `tls { ${memberTls} }, authorization { user: g, password: secret }`;
      await using all = await Supercluster.start(
        commands.map((command, index) => ({
          name: `r${index}`,
          commands: [command],
          gateway,
          files: meshFiles,
        })),
      );
      const clients = await Promise.all(all.servers.map(({ port }) => connect({ port })));
      answering(clients[1], "one");
      answering(clients[2], "two");
      await untilLinked(clients[2] as NatsConnection, clients[1] as NatsConnection);
      await untilLinked(clients[1] as NatsConnection, clients[2] as NatsConnection);
      expect([await ask(clients[2], "one"), await ask(clients[1], "two")]).toEqual([
        "re hello",
        "re hello",
      ]);
      await Promise.all(clients.map((client) => client.close()));
    },
    40_000,
  );

  test.each([
    ["midge, with midge as the hub", midge, midge, referenceCommand],
    ["midge, with nats-server as the hub", midge, referenceCommand, referenceCommand],
    ["nats-server, with midge as the hub", referenceCommand, midge, midge],
  ])(
    "leaf nodes receive from and respond to other clusters: %s",
    async (_name, hub, leaf, far) => {
      const config = `${users}, leafnodes { listen: "127.0.0.1:-1" }`;
      await using all = await Supercluster.start([
        { name: "east", commands: [hub], config },
        { name: "west", commands: [far], config: users },
      ]);
      const leafnodePort = await leafnodePortOf(all.at("east"));
      await using below = await ServerProcess.start({
        command: leaf,
        config: `leafnodes { remotes: [{ url: "nats://x:x@127.0.0.1:${leafnodePort}" }] }`,
      });
      const [west, plant] = await Promise.all([
        connect({ port: all.at("west").port }),
        connect({ port: below.port }),
      ]);
      answering(west, "far");
      answering(plant, "near");
      await untilLinked(west, plant);
      await untilLinked(plant, west);
      expect([await ask(west, "near"), await ask(plant, "far")]).toEqual(["re hello", "re hello"]);
      await Promise.all([west.close(), plant.close()]);
    },
    40_000,
  );

  test.each([
    ["midge", midge, referenceCommand],
    ["nats-server", referenceCommand, midge],
  ])(
    "a queue group fails over to another cluster immediately when no local member is left: %s",
    async (_name, near, far) => {
      await using all = await Supercluster.start([
        { name: "east", commands: [near] },
        { name: "west", commands: [far] },
      ]);
      const [publisher, member, other] = await Promise.all([
        connect({ port: all.at("east").port }),
        connect({ port: all.at("east").port }),
        connect({ port: all.at("west").port }),
      ]);
      const here = answering(member, "work", "crew");
      const there = answering(other, "work", "crew");
      await member.flush();
      await untilLinked(publisher, other);
      expect([await ask(publisher, "work"), here.length, there.length]).toEqual(["re hello", 1, 0]);
      // Closing alone does not wait for the server, and a request that it still gives to the member
      // is lost.
      await member.drain();
      await waitUntil(
        "the end of the member",
        async () => {
          const answer = await publisher
            .request("work", "again", { timeout: 1000 })
            .catch(() => null);
          return answer !== null;
        },
        1000,
      );
      expect(there.length).toBeGreaterThan(0);
      await Promise.all([publisher.close(), other.close()]);
    },
    40_000,
  );
});
