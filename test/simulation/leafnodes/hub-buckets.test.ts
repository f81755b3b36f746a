// Tests that a leaf node's restricted user cannot change other keys of a bucket through subjects
// that only the hub maps or imports into it, and that its other messages are not affected.

import { describe, expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { Received, SimulatedClient } from "../host/simulated-client.ts";

const rollup = "Nats-Rollup: all\r\n";
const bucket = { subjects: ["$KV.b.>"], allow_rollup_hdrs: true, max_msgs_per_subject: 1 };
const [middle, leaf] = [3, 4];

const layouts = [
  "one hub server",
  "a hub cluster",
  "a leaf cluster",
  "a chain of leaf nodes",
  "a restricted link in a chain",
  "a hub that dials",
] as const;
type Layout = (typeof layouts)[number] | "a leaf node with imports";

const user = (name: string, permissions?: object): string =>
  JSON.stringify({ user: name, password: name, permissions });
const remote = (name: string, to: number, more = ""): string =>
  `remotes: [{ url: "nats://${name}:${name}@${ip(to)}:7422", ${more} }]`;
const cluster = (name: string, members: readonly number[]): string =>
  `cluster { name: ${name}, port: 6222, routes: [${members.map((at) => `"nats://${ip(at)}:6222"`)}] }`;

/** In APP, `cfg.*` is mapped into the bucket, and `shared.*` is imported into another one. */
const intoBucket = '"cfg.*": "$KV.b.{{wildcard(1)}}"';
const hubAccounts = `accounts {
  APP { jetstream: enabled, mappings { ${intoBucket} }
    imports: [{ service: { account: STORE, subject: "$KV.b.*" }, to: "shared.*" },
      { service: { account: STORE, subject: "$JS.API.>" }, to: "$JS.store.API.>" }]
    users: [${user("cfg")}, ${user("link")}] }
  STORE { jetstream: enabled, exports: [{ service: "$KV.b.*" }, { service: "$JS.API.>" }]
    users: [${user("shared")}] }
  FAR { imports: [{ service: { account: STORE, subject: "$KV.b.*" }, to: "far.*" }]
    users: [${user("far")}] }
}`;
const hubConfig = `jetstream { store_dir: /data }\nleafnodes { port: 7422 }\n${hubAccounts}`;

function startLeafnodes(servers: ConfiguredServers, layout: Layout, ann: string, more: string) {
  const users = `authorization { users: [${ann}, ${user("free")}] }`;
  if (layout === "a leaf cluster") {
    for (const at of [middle, leaf]) {
      const hub = `leafnodes { ${remote("link", 0, more)} }`;
      servers.start(at, `${users}\n${cluster("L", [middle, leaf])}\n${hub}`);
    }
  } else if (layout.includes("chain")) {
    const isOfLink = layout === "a restricted link in a chain";
    servers.start(middle, `${users}\nleafnodes { port: 7422, ${remote("link", 0, more)} }`);
    const hub = `leafnodes { ${remote(isOfLink ? "ann" : "free", middle)} }`;
    servers.start(
      leaf,
      `${isOfLink ? `authorization { users: [${user("ann")}] }` : users}\n${hub}`,
    );
  } else if (layout === "a hub that dials") {
    servers.start(leaf, `${users}\nleafnodes { port: 7422 }`);
  } else if (layout === "a leaf node with imports") {
    const accounts = `accounts {
      LINKED { exports: [{ service: "time" }, { service: "here" }, { service: "cfg.*" }], users: [${user("free")}] }
      USERS { users: [${ann}], imports: [{ service: { account: LINKED, subject: "time" } },
        { service: { account: LINKED, subject: "here" } },
        { service: { account: LINKED, subject: "cfg.*" }, to: "my.*" }] }
    }`;
    const remotes = ["LINKED", "USERS"].map(
      (name) =>
        `{ url: "nats://${name === "USERS" ? "far:far" : "link:link"}@${ip(0)}:7422", account: ${name} }`,
    );
    servers.start(leaf, `${accounts}\nleafnodes { remotes: [${remotes}] }`);
  } else {
    servers.start(leaf, `${users}\nleafnodes { ${remote("link", 0, more)} }`);
  }
}

/** The hub's administrators are named after the subject that leads into their bucket. */
async function start(layout: Layout, permissions: object, ofRemote = "", ofHub = hubConfig) {
  const servers = new ConfiguredServers();
  const hubs = layout === "a hub cluster" ? [0, 1, 2] : [0];
  for (const at of hubs) {
    const routes = hubs.length > 1 ? cluster("H", hubs) : "";
    const dials = remote("free", leaf, "hub: true, account: APP");
    const config = layout === "a hub that dials" ? ofHub.replace("port: 7422", dials) : ofHub;
    servers.start(at, `${config}\n${routes}`);
  }
  startLeafnodes(servers, layout, user("ann", permissions), ofRemote);
  await servers.run(3000);
  const admins = {
    cfg: servers.client(hubs.length - 1, "cfg"),
    shared: servers.client(hubs.length - 1, "shared"),
  };
  const ann = servers.client(leaf, "ann");
  await servers.run(100);
  const request = (client: SimulatedClient, subject: string, body: object | string = "") =>
    servers.finish(client.request(subject, typeof body === "string" ? body : JSON.stringify(body)));
  for (const admin of Object.values(admins)) {
    const config = { ...bucket, name: "KV_b", allow_direct: true, num_replicas: hubs.length };
    await request(admin, "$JS.API.STREAM.CREATE.KV_b", config);
  }
  const requests: Received[] = [];
  admins.cfg.subscribe("time", (message) => {
    requests.push(message);
    admins.cfg.publish(message.reply, "noon");
  });
  /** Starts a responder for "here", whose requests do not reach the hub. */
  const respondLocally = async (): Promise<void> => {
    const service = servers.client(
      /cluster$|chain/.test(layout) && hubs.length === 1 ? middle : leaf,
      "free",
    );
    await servers.run(100);
    service.subscribe("here", ({ reply }) => service.publish(reply, "noon"));
    await servers.run(100);
  };
  /** Whether the key "price" of that bucket has changed after the message. */
  const changes = async (
    prefix: keyof typeof admins,
    ...message: Parameters<SimulatedClient["publish"]>
  ): Promise<boolean> => {
    await request(admins[prefix], "$KV.b.price", "100");
    await servers.run(100);
    ann.publish(...message);
    await servers.run(500);
    return (await request(admins[prefix], "$JS.API.DIRECT.GET.KV_b.$KV.b.price"))?.body !== "100";
  };
  await servers.run(100);
  return { servers, admins, ann, changes, request, requests, respondLocally };
}

describe.each([...layouts])("with %s", (layout) => {
  test.each([
    ["cfg", "own", false],
    ["cfg", ">", true],
    ["shared", "own", false],
    ["shared", ">", true],
  ] as const)("a user that may write %s.%s changes others: %p", async (prefix, key, isChanged) => {
    const { servers, changes } = await start(layout, { publish: ["time", `${prefix}.${key}`] });
    expect([
      await changes(prefix, `${prefix}.own`, "x", "", rollup),
      await changes(prefix, `${prefix}.own`, "x", "", `Midge-Restricted: publish >\r\n${rollup}`),
      await changes(prefix, "time", "", `${prefix}.price`),
      await changes(prefix, `${prefix}.own`, "x", "", "Nats-Rollup: sub\r\n"),
    ]).toEqual([isChanged, isChanged, isChanged, false]);
    const violations = servers.complaints(0).filter((line) => line.includes("Publish Violation"));
    expect(violations).toHaveLength(isChanged ? 0 : 2);
  });

  test("a responder below the hub replies only to the user's own keys", async () => {
    const { changes, respondLocally } = await start(layout, { publish: ["here", "shared.price"] });
    await respondLocally();
    expect(await changes("cfg", "here", "", "cfg.price")).toBe(false);
    expect(await changes("shared", "here", "", "shared.price")).toBe(true);
  });

  test("other replies and rollups work, and the mark is not stored", async () => {
    const { servers, admins, ann, request, requests } = await start(layout, {
      publish: ["time", "docs.a"],
    });
    const docs = { name: "DOCS", subjects: ["docs.*"], allow_rollup_hdrs: true };
    await request(admins.cfg, "$JS.API.STREAM.CREATE.DOCS", { ...docs, allow_direct: true });
    await request(admins.cfg, "docs.b", "old");
    const replies: string[] = [];
    ann.subscribe("answers.*", ({ body }) => replies.push(body));
    admins.cfg.subscribe("answers.watched", () => undefined);
    await servers.run(100);
    ann.publish("time", "", "answers.own");
    ann.publish("time", "", "answers.watched");
    await servers.run(100);
    ann.publish("docs.a", "all", "answers.watched", rollup);
    await servers.run(500);
    expect(replies).toEqual(["noon", "noon", expect.stringContaining('"seq":2')]);
    // Only a reply subject in which the hub has interest could lead into a bucket.
    expect(requests.map(({ headers }) => headers.includes("Midge-"))).toEqual([false, true]);
    const first = await request(admins.cfg, "$JS.API.DIRECT.GET.DOCS", { next_by_subj: "docs.*" });
    expect(first?.body).toBe("all");
    expect(first?.headers).not.toContain("Midge-");
  });
});

test("a custom inbox is marked only once the hub leads a subject into a bucket", async () => {
  const servers = new ConfiguredServers();
  const hub = (mapping: string): string => `leafnodes { port: 7422 }
    accounts { APP { mappings { ${mapping} }, users: [${user("cfg")}, ${user("link")}] } }`;
  servers.start(0, hub('"cfg.*": "plain.{{wildcard(1)}}"'));
  startLeafnodes(servers, "one hub server", user("ann", { publish: ["time"] }), "");
  await servers.run(3000);
  const [watcher, ann] = [servers.client(0, "cfg"), servers.client(leaf, "ann")];
  await servers.run(100);
  const marked: boolean[] = [];
  watcher.subscribe(">", ({ headers }) => marked.push(headers.includes("Midge-")));
  const publish = async (): Promise<void> => {
    await servers.run(500);
    ann.publish("time", "", "answers.own");
    ann.publish("time", "", "", "Nmqtt-Reply: answers.own\r\n");
    await servers.run(100);
  };
  await publish();
  // This mapping yields no alias, because only some of its subjects become keys.
  servers.reload(0, hub('"cfg.*": "$KV.{{split(1,_)}}"'));
  await publish();
  expect(marked).toEqual([false, false, true, true]);
});

test("a user with confined: false is not marked", async () => {
  const { changes } = await start("one hub server", { publish: ["cfg.own"], confined: false });
  expect(await changes("cfg", "cfg.own", "x", "", rollup)).toBe(true);
});

describe.each(["one hub server", "a chain of leaf nodes"] as const)(
  "without aliases, %s",
  (layout) => {
    test("checks a reply subject that the remote does not export", async () => {
      const denied = 'deny_exports: ["cfg.>", "shared.>"]';
      const { changes } = await start(layout, { publish: ["time"] }, denied);
      expect(await changes("cfg", "time", "", "cfg.price")).toBe(false);
    });

    test.each([
      [">", "cfg.$KV.b.price"],
      ["{{split(1,_)}}", "cfg.$KV_b_price"],
      ["$1.b.price", "cfg.$KV"],
      ["$JS.hub.API.>", "cfg.$KV.b.price"],
    ])("checks a reply subject that names the bucket for the mapping to %s", async (to, reply) => {
      const config = hubConfig
        .replace(intoBucket, `"cfg.${to.endsWith(">") ? ">" : "*"}": "${to}"`)
        .replaceAll("$KV.b.*", "plain.*")
        .replace("store_dir: /data", "store_dir: /data, domain: hub");
      const { changes } = await start(layout, { publish: ["time"] }, "", config);
      expect(await changes("cfg", "time", "", reply)).toBe(false);
    });
  },
);

test("no get carries a stored rollup into the user's own key", async () => {
  const publish = ["cfg.own", "$JS.store.API.DIRECT.GET.>"];
  const { servers, admins, changes } = await start("one hub server", { publish });
  admins.shared.publish("$KV.b.all", "x", "", rollup);
  await servers.run(100);
  expect(await changes("cfg", "$JS.store.API.DIRECT.GET.KV_b.$KV.b.all", "", "cfg.own")).toBe(
    false,
  );
  expect(servers.complaints(leaf).join()).toContain('needs permission to publish to "cfg.>"');
});

test("an MQTT response topic is checked like a reply subject", async () => {
  const { servers, changes, requests } = await start("one hub server", { publish: ["time"] });
  await changes("cfg", "time", "", "_INBOX.a", "Nmqtt-Reply: cfg.price\r\n");
  expect(requests).toEqual([]);
  expect(servers.complaints(leaf).join()).toContain('delivery to "cfg.price" needs permission');
});

test.each([
  ["shared", "time", "far.price", ""],
  ["shared", "here", "far.price", ""],
  ["cfg", "here", "my.price", ""],
  ["cfg", "my.own", "", rollup],
] as const)(
  "an import on the leaf node opens no way into %s: %s %s",
  async (admin, subject, reply, headers) => {
    const results: boolean[] = [];
    for (const more of [[], ["my.>", "far.>"]]) {
      const publish = ["time", "here", "my.own", ...more];
      const { changes, respondLocally } = await start("a leaf node with imports", { publish });
      await respondLocally();
      results.push(await changes(admin, subject, "x", reply, headers));
    }
    expect(results).toEqual([false, true]);
  },
);

describe.each(["one hub server", "a chain of leaf nodes"] as const)("with %s", (layout) => {
  const exported = 'exports: [{ service: "$KV.b.*" }';
  test.each([
    ["the account", hubConfig, "cfg.price"],
    [
      "an exporter",
      hubConfig
        .replace(intoBucket, "")
        .replace("imports: [", 'imports: [{ service: { account: STORE, subject: "in.>" } }, ')
        .replace(
          exported,
          `mappings { ${intoBucket.replace("cfg", "in")} }, ${exported}, { service: "in.>" }`,
        ),
      "in.price",
    ],
  ])("the leaf node follows reloads of the mappings of %s", async (_, mapped, reply) => {
    const { servers, admins, ann, respondLocally } = await start(layout, { publish: ["here"] });
    await respondLocally();
    let replies = 0;
    ann.subscribe(reply, () => replies++);
    admins.cfg.subscribe(reply, () => undefined);
    const isAnswered = async (config: string): Promise<boolean> => {
      servers.reload(0, config);
      await servers.run(500);
      replies = 0;
      ann.publish("here", "", reply);
      await servers.run(100);
      return replies > 0;
    };
    const unmapped = mapped.replace("$KV.b.{{", "plain.{{");
    for (let round = 0; round < 3; round++) {
      expect([await isAnswered(unmapped), await isAnswered(mapped)]).toEqual([true, false]);
    }
    servers.kill(0);
    servers.start(0, unmapped);
    await servers.run(5000);
    expect([await isAnswered(unmapped), await isAnswered(mapped)]).toEqual([true, false]);
  });
});

test("a reply subject that the remote does not export stays usable on the leaf node", async () => {
  const denied = 'deny_exports: ["cfg.price"]';
  const { ann, changes, respondLocally } = await start(
    "one hub server",
    { publish: ["here"] },
    denied,
  );
  await respondLocally();
  const replies: string[] = [];
  ann.subscribe("cfg.price", ({ body }) => replies.push(body));
  expect(await changes("cfg", "here", "", "cfg.price")).toBe(false);
  expect(replies).toEqual(["noon"]);
});
