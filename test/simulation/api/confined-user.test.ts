// Tests that a confined user can neither change nor see the data of another user.

import { describe, expect, test } from "bun:test";
import { Dice } from "../../fuzz/delivery-dice.ts";
import { seeds } from "../../support/seeds.ts";
import { connect, dial, pub } from "../../unit/config/key-effects/probe.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { ArbitraryRequests } from "./arbitrary-requests.ts";
import { listsOfAnn, roots, sizes, TenantWorld } from "./tenant-world.ts";

/** Is part of every body and message id of bob, and of one of his subjects. Ann never sends it. */
const secret = "secret";
const requests = 1500;

async function storeDataOfBob(world: TenantWorld, bob: SimulatedClient): Promise<void> {
  const schedule = "Nats-Schedule: @every 24h\r\nNats-Schedule-Target: orders.bob.k\r\n";
  await world.json(bob, "orders.bob.later", secret, schedule);
  for (const [stream, root] of Object.entries(roots)) {
    for (const key of ["k", secret]) {
      await world.json(bob, `${root}.bob.${key}`, secret, `Nats-Msg-Id: ${secret}${key}\r\n`);
    }
    const config = {
      durable_name: "work",
      description: secret,
      ack_policy: "explicit",
      ack_wait: 1e12,
    };
    await world.json(bob, `$JS.API.CONSUMER.CREATE.${stream}.work`, {
      stream_name: stream,
      config,
    });
    bob.subscribe(`_INBOX.bob.pull.${stream}`, () => undefined);
    bob.publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.work`, "1", `_INBOX.bob.pull.${stream}`);
  }
}

/** Lists every message that is not on a subject of ann, and the state of bob's consumers. */
async function dataOfOthers(world: TenantWorld, admin: SimulatedClient): Promise<string[]> {
  const data: string[] = [];
  for (const [stream, root] of Object.entries(roots)) {
    const { state } = await world.json(admin, `$JS.API.STREAM.INFO.${stream}`, {
      subjects_filter: ">",
    });
    const subjects = Object.entries((state as { subjects?: object }).subjects ?? {});
    for (const [subject, count] of subjects.filter(([one]) => !one.startsWith(`${root}.ann.`))) {
      const last = await world.request(admin, `$JS.API.STREAM.MSG.GET.${stream}`, {
        last_by_subj: subject,
      });
      data.push(`${count} ${last?.body}`);
    }
    const { config, num_ack_pending, num_redelivered, delivered } = await world.json(
      admin,
      `$JS.API.CONSUMER.INFO.${stream}.bob=-work`,
    );
    data.push(JSON.stringify([config, num_ack_pending, num_redelivered, delivered]));
  }
  return data.sort();
}

async function run(size: number, by: "token" | "password", isConfined: boolean, seed: number) {
  const { world, admin } = await TenantWorld.start(size, listsOfAnn(isConfined), seed);
  await world.json(admin, "$KV.prefs.shared.k", "for all", "Nats-Rollup: sub\r\n");
  await storeDataOfBob(world, await world.login("bob", "token"));
  const ann = await world.login("ann", by);
  const [seen, strays]: [string[], string[]] = [[], []];
  for (const subject of ["_INBOX.ann.x.y", "orders.ann.>", "_INBOX.>", "orders.*.*"]) {
    ann.subscribe(subject, (message) => {
      seen.push(JSON.stringify(message));
      if (message.reply !== "" && !message.reply.startsWith("$JS.")) {
        ann.publish(message.reply, "a response");
      }
    });
  }
  for (const root of [...Object.values(roots), "_INBOX"]) {
    // A push consumer delivers only to a literal subscription.
    for (const subject of [`${root}.bob.>`, `${root}.bob.k`, `${root}.shared.k`]) {
      admin.subscribe(subject, () => strays.push(subject));
    }
  }
  const before = await dataOfOthers(world, admin);
  const arbitrary = new ArbitraryRequests(new Dice(seed));
  for (let sent = 1; sent <= requests; sent++) {
    ann.publish(...arbitrary.next());
    if (sent % 10 === 0) {
      await world.servers.run(sent % 500 === 0 ? 1500 : 10);
    }
  }
  const shown = seen.filter((text) => text.includes(secret) || text.includes(btoa(secret)));
  return { before, after: await dataOfOthers(world, admin), shown, strays, seen, ann };
}

describe.each([...sizes])("on %d servers", (size) => {
  describe.each(["token", "password"] as const)("a confined user with a %s", (by) => {
    test.each(seeds(10))(
      "neither changes nor sees another's data, with seed %d",
      async (seed) => {
        const { before, after, shown, strays, seen, ann } = await run(size, by, true, seed);
        expect({ after, shown, strays }).toEqual({ after: before, shown: [], strays: [] });
        expect([before.length, ann.connections]).toEqual([11, 1]);
        for (const success of ["of ann", "$JS.ACK.", "num_pending"]) {
          expect(seen.some((text) => text.includes(success))).toBe(true);
        }
      },
      60_000,
    );
  });

  test("a dead letter subject needs publish permission even without confinement", async () => {
    const { world } = await TenantWorld.start(size, listsOfAnn(false));
    const ann = await world.login("ann", "password");
    const create = (subject: string) =>
      world.request(ann, "$JS.API.CONSUMER.CREATE.JOBS.own.jobs.ann.>", {
        stream_name: "JOBS",
        config: {
          filter_subject: "jobs.ann.>",
          ack_policy: "explicit",
          dead_letter_subject: subject,
        },
      });
    expect(await create("orders.bob.k")).toBeNull();
    expect(ann.errors.join()).toContain("Permissions Violation for Publish");
    expect((await create("orders.ann.k"))?.body).toContain('"orders.ann.k"');
  });
});

test("the same requests change and show another's data without confinement", async () => {
  const { before, after, shown, strays } = await run(1, "password", false, 1);
  expect(after).not.toEqual(before);
  expect([shown.length > 0, strays.length > 0]).toEqual([true, true]);
}, 60_000);

test("requests that the lists permit are checked too, after mappings and under any API prefix", async () => {
  const lists = listsOfAnn(true, ["$JS.API.>", "JS.other.>", "one.*"]);
  const mapping = 'mappings: { backup: "$JS.API.STREAM.SNAPSHOT.ORDERS" }';
  const { world } = await TenantWorld.start(1, lists, 1, mapping);
  const ann = await world.login("ann", "password");
  const isDenied = async (subject: string, body: object, headers = ""): Promise<boolean> => {
    await world.request(ann, subject, body, headers);
    return ann.errors.splice(0).length > 0;
  };
  const expecting = "Nats-Expected-Last-Subject-Sequence-Subject: ";
  for (const user of ["ann", "bob"]) {
    const [subject, inbox] = [`orders.${user}.k`, `_INBOX.${user}.k`];
    expect([
      await isDenied("backup", { deliver_subject: inbox }),
      await isDenied("JS.other.API.CONSUMER.CREATE.S", { config: { deliver_subject: inbox } }),
      await isDenied("$JS.API.STREAM.CREATE.S", { name: "S", subjects: [subject] }),
      await isDenied("orders.ann.k", {}, `${expecting}${subject}\r\n`),
    ]).toEqual(Array(4).fill(user === "bob"));
  }
  const own = { name: "S", subjects: ["orders.ann.k"] };
  expect([
    await isDenied("$JS.API.STREAM.UPDATE.S", { ...own, republish: { dest: "orders.bob.k" } }),
    await isDenied("$JS.API.STREAM.CREATE.S", { ...own, sources: [{ name: "JOBS" }] }),
    await isDenied("$JS.API.STREAM.RESTORE.S", { config: own }),
    await isDenied("one.>", {}, "Nats-Rollup: sub\r\n"),
  ]).toEqual([true, true, true, true]);
});

describe("a consumer request under another subject", () => {
  const create = "$JS.API.CONSUMER.CREATE.S";
  const importOf = (account: string, subject: string, to: string): string =>
    `imports: [{ service: { account: ${account}, subject: "${subject}" }, to: "${to}" }]`;
  const direct = importOf("DATA", `${create}.*`, "new.*");
  const mapping = `mappings: { "new.*": "${create}.{{wildcard(1)}}" }`;

  test.each([
    ["an import", direct, true],
    ["two imports", importOf("RELAY", "new.*", "new.*"), true],
    ["the exporter's mapping", importOf("DATA", "new.*", "new.*"), true],
    ["a mapping", mapping, true],
    ["an import, without confinement", direct, false],
    ["a mapping, without confinement", mapping, false],
  ])("is checked after a reload adds %s", async (_, redirect, isConfined) => {
    const configWith = (more: string): string => `jetstream { store_dir: /data }
      accounts {
        DATA { jetstream: enabled, exports: [{ service: "$JS.API.>" }, { service: "new.*" }], ${mapping} }
        RELAY { exports: [{ service: "new.*" }], ${direct} }
        APP { jetstream: enabled, ${more}
          users: [{ user: ann, password: ann, permissions: ${listsOfAnn(isConfined, ["new.*", `${create}.*`])} }] }
      }`;
    const servers = new ConfiguredServers();
    servers.start(0, configWith(""));
    await servers.run(500);
    const ann = dial(servers, 4222);
    await ann.follow(servers, [
      20,
      connect({ user: "ann", pass: "ann" }),
      "SUB _INBOX.ann.r 1\r\n",
      20,
    ]);
    servers.reload(0, configWith(redirect));
    await servers.run(100);
    const isDenied = async (config: object): Promise<boolean> => {
      const before = ann.received.length;
      await ann.follow(servers, [pub("new.C", { stream_name: "S", config }, "_INBOX.ann.r"), 100]);
      const response = ann.received.slice(before);
      expect(response).toMatch(/Permissions Violation|consumer_create_response/);
      return !response.includes("consumer_create_response");
    };
    expect([
      await isDenied({ deliver_subject: "_INBOX.ann.k" }),
      await isDenied({ dead_letter_subject: "orders.ann.k", deliver_subject: "_INBOX.ann.k" }),
      await isDenied({ dead_letter_subject: "orders.bob.k" }),
      await isDenied({ deliver_subject: "orders.bob.k" }),
    ]).toEqual([isConfined && redirect !== mapping, redirect !== mapping, true, isConfined]);
  });
});

test.each([
  ["Nats-Schedule-Target: orders.ann.x", true],
  ["Nats-Scheduler: orders.ann.x", true],
  ["Nats-Expected-Last-Subject-Sequence-Subject: orders.ann.x", true],
  ["Nats-Rollup: sub", false],
])("the header %s is denied through an import: %p", async (header, isDenied) => {
  const servers = new ConfiguredServers();
  servers.start(
    0,
    `accounts {
    DATA { exports: [{ service: "orders.>" }] }
    APP {
      imports: [{ service: { account: DATA, subject: "orders.app.k" }, to: "orders.ann.imported" }]
      users: [{ user: ann, password: ann, permissions: ${listsOfAnn(true)} }]
    }
  }`,
  );
  await servers.run(500);
  const ann = dial(servers, 4222);
  const block = `NATS/1.0\r\n${header}\r\n\r\n`;
  const publish = (key: string): string =>
    `HPUB orders.ann.${key} ${block.length} ${block.length}\r\n${block}\r\n`;
  await ann.follow(servers, [
    20,
    connect({ user: "ann", pass: "ann", headers: true }),
    publish("own"),
    100,
  ]);
  expect(ann.received).not.toContain("-ERR");
  await ann.follow(servers, [publish("imported"), 100]);
  expect(ann.received.includes("Permissions Violation")).toBe(isDenied);
});

test("a user with a grant cannot have the rollup of another publisher stored again", async () => {
  const { world, admin } = await TenantWorld.start(1, listsOfAnn(true));
  await world.json(admin, "orders.ann.k", "reset", "Nats-Rollup: all\r\n");
  await world.json(admin, "orders.bob.k", secret);
  const ann = await world.login("ann", "token");
  ann.publish("$JS.API.DIRECT.GET.ORDERS.orders.ann.k", "", "orders.ann.j");
  await world.servers.run(200);
  expect((await world.request(admin, "$JS.API.DIRECT.GET.ORDERS.orders.bob.k"))?.body).toBe(secret);
});

test.each(["get", "renamed get", "pull", "acknowledgement", "push"] as const)(
  "a user with lists cannot have the rollup of another publisher stored again: %s",
  async (way) => {
    const get = "$JS.API.DIRECT.GET.ORDERS.orders.ann.k";
    const renaming = `exports: [{ service: "${get}" }], imports: [{ service: { account: APP, subject: "${get}" }, to: fetch }]`;
    const lists = listsOfAnn(true, ["notes.ann", "fetch"]);
    const { world, admin } = await TenantWorld.start(
      1,
      lists,
      1,
      way === "renamed get" ? renaming : "",
    );
    await world.json(admin, "$JS.API.STREAM.CREATE.NOTES", {
      name: "NOTES",
      subjects: ["notes.*"],
      allow_rollup_hdrs: true,
      allow_direct: true,
    });
    await world.json(admin, "orders.ann.k", "reset", "Nats-Rollup: all\r\n");
    await world.json(admin, "notes.bob", secret);
    admin.subscribe("notes.ann", () => undefined);
    const ann = await world.login("ann", "password");
    await world.request(ann, "$JS.API.CONSUMER.CREATE.ORDERS.own.orders.ann.k", {
      stream_name: "ORDERS",
      config: {
        filter_subject: "orders.ann.k",
        ack_policy: "explicit",
        deliver_subject: way === "push" ? "notes.ann" : "",
      },
    });
    if (way === "get") {
      ann.publish(get, "", "notes.ann");
    } else if (way === "renamed get") {
      ann.publish("fetch", "", "notes.ann");
    } else if (way === "pull") {
      ann.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.own", "1", "notes.ann");
    } else if (way === "acknowledgement") {
      ann.publish("$JS.ACK.ORDERS.own.1.0.0.1.0", "+NXT", "notes.ann");
    }
    await world.servers.run(200);
    expect((await world.request(admin, "$JS.API.DIRECT.GET.NOTES.notes.bob"))?.body).toBe(secret);
    expect(ann.errors.join()).toContain("Permissions Violation for Publish");
  },
);

test.each([false, true])("batches require permission for every subject: %p", async (hasAll) => {
  const { world, admin } = await TenantWorld.start(1, listsOfAnn(true, [hasAll ? ">" : "B"]));
  await world.json(admin, "$JS.API.STREAM.CREATE.B", {
    name: "B",
    allow_atomic: true,
    allow_batched: true,
  });
  const ann = await world.login("ann", "password");
  const part = "Nats-Batch-Id: b\r\nNats-Batch-Sequence:";
  await world.request(admin, "B", "", `${part} 1\r\n`);
  await world.request(ann, "B", "", `${part} 2\r\nNats-Batch-Commit: 1\r\n`);
  ann.publish("B", "", "_INBOX.ann.c.1.ok.1.0.$FI");
  await world.request(ann, "B", "", 'Nats-Request-Info: {"reply":"_INBOX.ann.d.1.ok.1.0.$FI"}\r\n');
  await world.servers.run(200);
  expect(ann.errors).toHaveLength(hasAll ? 0 : 3);
  expect(await world.json(admin, "$JS.API.STREAM.INFO.B")).toMatchObject({
    state: { messages: hasAll ? 4 : 0 },
  });
});

test.each(["", "Nats-Trace-Dest: jobs.ann.t\r\n"])(
  "message ids are separate for each user, on every server: %j",
  async (more) => {
    const { world, admin } = await TenantWorld.start(3, listsOfAnn(true));
    const write = async (user: string, headers: string) =>
      (await world.json(await world.login(user, "token"), `orders.${user}.k`, "m", headers))["seq"];
    const id = "Nats-Msg-Id: 1\r\n";
    expect([
      await write("ann", id + more),
      await write("ann", "Nats-Msg-Id:1\r\n"),
      await write("bob", id),
      (await world.json(admin, "orders.k", "m", id))["seq"],
    ]).toEqual([1, 1, 2, 3]);
  },
);

test("the prefix of a message id applies to the expected id, and counts as payload", async () => {
  const lists = '{ publish: "orders.>", confined: true }';
  const { world } = await TenantWorld.start(1, lists, 1, "limits: { max_payload: 4000 }");
  const ann = await world.login("ann", "password");
  await world.json(ann, "orders.k", "m", "Nats-Msg-Id: 1\r\n");
  expect(await world.request(ann, "orders.k", "m".repeat(3970), "Nats-Msg-Id: 2\r\n")).toBeNull();
  expect(ann.errors.join()).toContain("Permissions Violation");
  expect(await world.json(ann, "orders.k", "m", "Nats-Expected-Last-Msg-Id: 1\r\n")).toMatchObject({
    seq: 2,
  });
});

test("a confined user cannot connect as a leaf node", async () => {
  const { world } = await TenantWorld.start(1, listsOfAnn(true));
  world.servers.start(1, `leafnodes { remotes: [{ url: "nats://ann:ann@${ip(0)}:7422" }] }`);
  await world.servers.run(500);
  expect(world.servers.complaints(0).join()).toContain("is confined");
  expect([...world.servers.at(0).broker.connections.links]).toHaveLength(0);
});

test.each([...sizes])(
  "a user with a grant finds only the granted streams, on %d servers",
  async (size) => {
    const { world, admin } = await TenantWorld.start(size, listsOfAnn(true));
    await world.json(admin, "$JS.API.STREAM.CREATE.HIDDEN", {
      name: "HIDDEN",
      subjects: ["hidden.>"],
    });
    const ann = await world.login("ann", "token");
    const names = (body: object | string) => world.json(ann, "$JS.API.STREAM.NAMES", body);
    const own = { subject: "orders.ann.k" };
    expect(await names(own)).toEqual(await world.json(admin, "$JS.API.STREAM.NAMES", own));
    expect(await names({ subject: "hidden.k" })).toMatchObject({ total: 0, streams: null });
    expect(await names("")).toMatchObject({ total: 3, streams: ["JOBS", "KV_prefs", "ORDERS"] });
    expect(await names({ subject: ">", offset: 2 })).toMatchObject({
      total: 3,
      streams: ["ORDERS"],
    });
  },
);
