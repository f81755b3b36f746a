// Checks that direct gets with a custom inbox and a domain get a prompt response when a server on
// their way crashes.

import { expect, spyOn, test } from "bun:test";
import { InternalClient } from "../../../../src/broker/internal-client.ts";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";

/**
 * Servers 0 to 2 have the stream. Server 4 is in their cluster, without JetStream. Server 3 is its
 * leaf node, or the hub of all.
 */
async function start(isClusterHub: boolean): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers(7);
  const member = `cluster { name: c, port: 6222, routes: [nats://${ip(0)}:6222, nats://${ip(1)}:6222] }`;
  const listen = "leafnodes { port: 7422 }";
  const dial = (to: number): string => `leafnodes { remotes: [{ url: "nats://${ip(to)}:7422" }] }`;
  for (const index of [0, 1, 2]) {
    servers.start(
      index,
      `${member}\njetstream { store_dir: "/data", domain: d }\n${isClusterHub ? "" : dial(3)}`,
    );
  }
  servers.start(3, isClusterHub ? dial(4) : listen);
  servers.start(4, `${member}\n${isClusterHub ? listen : dial(3)}`);
  const client = servers.client(0);
  await servers.run(3000);
  const config = { name: "S", subjects: ["s"], allow_direct: true, num_replicas: 3 };
  await servers.finish(client.request("$JS.API.STREAM.CREATE.S", JSON.stringify(config), "", 9000));
  await servers.finish(client.request("s", "x", "", 3000));
  await servers.run(3000);
  servers.delay(5, 20);
  return servers;
}

test.each([
  ["in the cluster", "a replica", true, 4, 2, ["x"]],
  ["of a leaf node", "a replica", true, 3, 2, ["x"]],
  ["of a hub", "a replica", false, 3, 2, ["x"]],
  ["of a leaf node", "its hub", true, 3, 4, ["x", "503"]],
])(
  "each get of a client %s ends once when %s crashes",
  async (_client, _victim, isClusterHub, entry, victim, singles) => {
    const servers = await start(isClusterHub);
    const client = servers.client(entry);
    const responses: string[][] = [];
    client.subscribe("mine.*", ({ subject, body, headers }) =>
      responses[Number(subject.slice(5))]?.push(body || headers.slice(9, 12)),
    );
    await servers.run(200);
    for (let at = 0; at < 200; at++) {
      responses.push([]);
      client.publish(
        "$JS.d.API.DIRECT.GET.S",
        at % 2 === 0 ? '{"seq":1}' : '{"seq":1,"batch":5}',
        `mine.${at}`,
      );
      await servers.run(1);
    }
    servers.kill(victim);
    await servers.run(1000);
    const outcomes = (rest: number): Set<string> =>
      new Set(responses.filter((_, at) => at % 2 === rest).map(String));
    expect([outcomes(0), outcomes(1)]).toEqual([new Set(singles), new Set(["x,204", "503"])]);
  },
  60_000,
);

test("a hub does not decode its traffic log when a link closes that has carried no get", async () => {
  const servers = await start(true);
  const client = servers.client(4);
  const bodies: string[] = [];
  client.subscribe("mine", ({ body }) => bodies.push(body));
  await servers.run(200);
  client.publish("$JS.d.API.DIRECT.GET.S", '{"seq":1}', "mine");
  await servers.run(200);
  expect(bodies).toEqual(["x"]);
  using readLog = spyOn(InternalClient.prototype, "readLog");
  servers.kill(3);
  await servers.run(1000);
  expect(readLog).not.toHaveBeenCalled();
}, 60_000);
