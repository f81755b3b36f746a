// Tests that a restricted user who is not confined changes a bucket only where it may publish.

import { describe, expect, test } from "bun:test";
import { field, publishPacket } from "../../support/raw-mqtt.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { MqttWorld } from "../mqtt/mqtt-world.ts";

const rollup = "Nats-Rollup: all\r\n";
const get = "$JS.API.DIRECT.GET.KV_b.$KV.b.count";
const reads = ["$JS.API.DIRECT.GET.>", "$JS.API.CONSUMER.>", "$JS.API.STREAM.SNAPSHOT.*"];
const bucket = {
  name: "KV_b",
  subjects: ["$KV.b.>"],
  allow_direct: true,
  allow_rollup_hdrs: true,
  max_msgs_per_subject: 1,
};

type Place = "one server" | "a cluster" | "a leaf node";

/** On a leaf node, ann's permissions are those of the link, and the client itself has none. */
async function start(place: Place, permissions: object) {
  const servers = new ConfiguredServers();
  const size = place === "a cluster" ? 3 : 1;
  const routes = [0, 1, 2].map((at) => `"nats://${ip(at)}:6222"`).join();
  for (let at = 0; at < size; at++) {
    servers.start(
      at,
      `jetstream { store_dir: "/data" }
      leafnodes { port: 7422 }
      ${place === "a leaf node" ? 'default_js_domain { APP: "" }' : ""}
      ${size > 1 ? `cluster { name: C, port: 6222, routes: [${routes}] }` : ""}
      accounts {
        APP { jetstream: enabled, mappings { "keys.>": "$KV.b.>" }
          exports: [{ service: "$KV.b.>" }, { service: "$JS.API.>" }]
          users: [{ user: admin, password: admin },
            { user: ann, password: ann, permissions: ${JSON.stringify(permissions)} }] }
        GUEST {
          imports: [{ service: { account: APP, subject: "$KV.b.>" }, to: "shared.>" },
            { service: { account: APP, subject: "$JS.API.>" } }]
          users: [{ user: guest, password: guest, permissions: ${JSON.stringify(permissions)} }] }
      }`,
    );
  }
  if (place === "a leaf node") {
    servers.start(
      1,
      `default_js_domain { "$G": "" }
      leafnodes { remotes: [{ url: "nats://ann:ann@${ip(0)}:7422" }] }`,
    );
  }
  await servers.run(3000);
  const admin = servers.client(0, "admin");
  const ann = place === "a leaf node" ? servers.client(1) : servers.client(size - 1, "ann");
  const guest = servers.client(size - 1, "guest");
  await servers.run(100);
  const request = (subject: string, body = "") => servers.finish(admin.request(subject, body));
  await request("$JS.API.STREAM.CREATE.KV_b", JSON.stringify({ ...bucket, num_replicas: size }));
  /** Whether the key "price" has changed after the message. */
  const changes = async (
    client: SimulatedClient,
    ...message: Parameters<SimulatedClient["publish"]>
  ): Promise<boolean> => {
    await request("$KV.b.price", "100");
    await request("$KV.b.count", "7");
    client.publish(...message);
    await servers.run(500);
    return (await request("$JS.API.DIRECT.GET.KV_b.$KV.b.price"))?.body !== "100";
  };
  return { servers, ann, guest, changes, request };
}

describe.each(["one server", "a cluster", "a leaf node"] as const)("on %s", (place) => {
  test.each([
    ["its own key", { publish: [...reads, "$KV.b.own"] }, false],
    ["all keys but one", { publish: { deny: "$KV.b.price" } }, false],
    ["the whole bucket", { publish: [...reads, "$KV.b.>"] }, true],
    [
      "its own key, with confined: false",
      { publish: [...reads, "$KV.b.own"], confined: false },
      true,
    ],
  ])("a user that may write %s", async (_, permissions, isChanged) => {
    const { servers, ann, changes } = await start(place, permissions);
    expect([
      await changes(ann, get, "", "$KV.b.price"),
      await changes(ann, "$KV.b.own", "x", "", rollup),
      await changes(ann, "$KV.b.own", "x", "", "Nats-Rollup: sub\r\n"),
    ]).toEqual([isChanged, isChanged, false]);
    const violations = servers.complaints(place === "a cluster" ? 2 : 0).join("\n");
    expect(violations.match(/Publish Violation/g) ?? []).toHaveLength(isChanged ? 0 : 2);
    // Neither a client nor a link is closed.
    expect((await servers.finish(ann.request(get, "")))?.headers).toContain("NATS/1.0");
  });

  test.each([
    [["keys.own", "$KV.b.own"], false],
    [["keys.>", "$KV.b.>"], true],
  ])("a user that may write %j rolls up through a mapping: %p", async (publish, isChanged) => {
    const { ann, changes } = await start(place, { publish });
    expect(await changes(ann, "keys.own", "x", "", rollup)).toBe(isChanged);
  });

  test("no get or consumer carries a stored rollup into the user's own key", async () => {
    const publish = [...reads, "$KV.b.own", "$KV.mine.>"];
    const { ann, changes, request } = await start(place, { publish });
    const mine = { ...bucket, name: "KV_mine", subjects: ["$KV.mine.>"] };
    await request("$JS.API.STREAM.CREATE.KV_mine", JSON.stringify(mine));
    await changes(ann, "$KV.mine.k", "x", "", rollup);
    const consumer = (config: object): string => JSON.stringify({ stream_name: "KV_mine", config });
    const create = "$JS.API.CONSUMER.CREATE.KV_mine";
    await request(`${create}.pull`, consumer({ durable_name: "pull", ack_policy: "explicit" }));
    ann.subscribe("$KV.b.own", () => undefined);
    expect([
      await changes(ann, "$JS.API.DIRECT.GET.KV_mine.$KV.mine.k", "", "$KV.b.own"),
      await changes(ann, "$JS.API.CONSUMER.MSG.NEXT.KV_mine.pull", "1", "$KV.b.own"),
      await changes(ann, create, consumer({ deliver_subject: "$KV.b.own" }), "_INBOX.created"),
    ]).toEqual([false, false, false]);
  });

  test.each([
    ["$JS.API.CONSUMER.CREATE.KV_b", "$KV.other.k", false],
    ["$JS.API.CONSUMER.CREATE.KV_b", "$O.files.M.k", false],
    ["$JS.API.CONSUMER.CREATE.KV_b", "$KV.mine.k", true],
    ["$JS.API.CONSUMER.CREATE.KV_b", "another.service", true],
    ["$JS.API.STREAM.SNAPSHOT.KV_b", "$KV.other.k", false],
    ["$JS.API.STREAM.SNAPSHOT.KV_b", "_INBOX.backup", true],
  ])("%s may deliver to %s: %p", async (subject, target, isAccepted) => {
    const { servers, ann } = await start(place, { publish: [...reads, "$KV.mine.>"] });
    const config = { deliver_subject: target };
    const body = subject.includes("SNAPSHOT") ? config : { stream_name: "KV_b", config };
    const response = await servers.finish(ann.request(subject, JSON.stringify(body)));
    expect(response?.body.includes('"config"') ?? false).toBe(isAccepted);
  });
});

test.each([
  ["shared.own", false],
  ["shared.>", true],
])("a user that may write %s of an imported bucket", async (writable, isChanged) => {
  const { guest, changes } = await start("one server", { publish: [...reads, writable] });
  expect([
    await changes(guest, get, "", "shared.price"),
    await changes(guest, "shared.own", "x", "", rollup),
  ]).toEqual([isChanged, isChanged]);
});

test.each([0, 1])("an MQTT response topic with QoS %d needs the same permission", async (qos) => {
  const world = await MqttWorld.start(
    "one server",
    "",
    `authorization { users: [{ user: admin, password: admin },
      { user: ann, password: ann, permissions: { publish: ["work", "$KV.b.own"] } }] }`,
  );
  const admin = await world.nats("admin");
  await world.request(admin, "$JS.API.STREAM.CREATE.WORK", { name: "WORK", subjects: ["work"] });
  const jobs: string[] = [];
  admin.subscribe("work", ({ body }) => jobs.push(body));
  const device = await world.connect("device", { user: "ann", level: 5 });
  for (const key of ["price", "own"]) {
    const properties = `\x08${field(`$KV/b/${key}`)}`;
    await world.say(device, publishPacket("work", key, { level: 5, qos, properties }));
  }
  expect(jobs).toEqual(["own"]);
});
