// Tests the indirect writes of restricted users through imports, on their own server and beyond a
// leaf node link.

import { describe, expect, test } from "bun:test";
import { connect, dial } from "../../unit/config/key-effects/probe.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { SimulatedClient } from "../host/simulated-client.ts";

const lists =
  'publish: ["JS.>", "$JS.>", "do.>", "far.>", "mapped", "orders.ann.>", "mine.>", "own.ann.>"], subscribe: "_INBOX.ann.>"';
const users = `{ user: ann, password: ann, permissions: { ${lists}, confined: true } }
  { user: listed, password: listed, permissions: { ${lists} } }, { user: free, password: free }`;
const service = (subject: string, to: string, account = "DATA"): string =>
  `{ service: { account: ${account}, subject: "${subject}" }, to: "${to}" }`;
const importing = `jetstream { store_dir: /data, domain: hub }
accounts {
  DATA { jetstream: enabled, users: [{ user: data, password: data }], exports: [{ service: ">" }, { stream: ">" }] }
  RELAY { exports: [{ service: "far.*" }], imports: [${service("$JS.API.CONSUMER.CREATE.S", "far.consumer")}] }
  APP { jetstream: enabled, users: [${users}], mappings: { mapped: "$JS.API.STREAM.CREATE.NEW" }, imports: [
    ${service("$JS.API.>", "$JS.data.API.>")}
    ${service("$JS.API.CONSUMER.CREATE.S", "do.consumer")}
    ${service("$JS.API.STREAM.CREATE.NEW", "do.stream")}
    ${service("far.*", "far.*", "RELAY")}
    ${service("orders.app.>", "mine.>")}
    { stream: { account: DATA, subject: "push.>" }, to: "_INBOX.>" }
    { stream: { account: DATA, subject: "_INBOX.ann.same" } }
    { stream: { account: DATA, subject: "orders.news" }, to: "_INBOX.ann.news" }
  ] }
}`;

/**
 * Server 0 has the imports and a leaf node link to server 1. Server 2 has only a route to server 1,
 * which is then the hub.
 */
async function start(at: number) {
  const servers = new ConfiguredServers();
  const edge = `accounts { APP { users: [${users}] } }, cluster { name: E, port: 6222, routes: ["nats://${ip(1)}:6222"] }`;
  const hub = at === 2 ? 1 : 0;
  const remote = `remotes: [{ url: "nats://free:free@${ip(hub)}:7422", account: APP }]`;
  for (const [index, config] of [importing, edge].entries()) {
    servers.start(index, `${config}\nleafnodes { ${index === hub ? "port: 7422" : remote} }`);
  }
  servers.start(2, edge);
  await servers.run(2000);
  const { network, timers } = servers.simulation.machine("10.0.3.1").begin();
  const login = (user: string, inbox: string, host = ip(at)) => {
    const client = new SimulatedClient(inbox, {
      network,
      timers,
      server: { host, port: 4222 },
      user,
    });
    const succeeds = async (subject: string, body: object, headers = ""): Promise<boolean> => {
      const response = await servers.finish(
        client.request(subject, JSON.stringify(body), headers, 200),
      );
      return response !== null && response.body !== "" && !response.body.includes('"error"');
    };
    return { client, succeeds };
  };
  const [data, free] = [login("data", "data", ip(0)), login("free", "free")];
  const [ann, listed] = [login("ann", "ann"), login("listed", "ann.listed")];
  await servers.run(200);
  const settings = { allow_msg_schedules: true, allow_rollup_hdrs: true };
  expect([
    await data.succeeds("$JS.API.STREAM.CREATE.S", { name: "S" }),
    await data.succeeds("$JS.API.STREAM.CREATE.O", {
      name: "O",
      subjects: ["orders.>"],
      ...settings,
    }),
    await data.succeeds("S", {}),
    await free.succeeds("$JS.hub.API.STREAM.CREATE.S", { name: "S" }),
    await free.succeeds("$JS.hub.API.STREAM.CREATE.O", {
      name: "O",
      subjects: ["own.>"],
      ...settings,
    }),
  ]).not.toContain(false);
  await servers.run(100);
  return { servers, ann, listed, free };
}

const create = "$JS.data.API.CONSUMER.CREATE.S";
const pushing = (subject: string) => ({ stream_name: "S", config: { deliver_subject: subject } });
const dead = (subject: string) => ({
  stream_name: "S",
  config: { ack_policy: "explicit", dead_letter_subject: subject },
});
const schedule = (target: string): string =>
  `Nats-Schedule: @every 1h\r\nNats-Schedule-Target: ${target}\r\n`;

describe.each([
  ["the importing server", 0],
  ["a leaf node", 1],
  ["another server of a hub", 2],
])("on %s", (_, at) => {
  test.each([create, "do.consumer", "far.consumer"])(
    "%s writes only where the user may",
    async (subject) => {
      const { servers, ann, listed, free } = await start(at);
      for (const target of ["push.bob.k", "_INBOX.ann.k", "orders.ann.k", "orders.news"]) {
        expect([target, await ann.succeeds(subject, pushing(target))]).toEqual([target, false]);
      }
      for (const user of [ann, listed]) {
        expect(await user.succeeds(subject, dead("orders.ann.k"))).toBe(false);
        expect(await user.succeeds(subject, dead("orders.app.k"))).toBe(at === 0);
      }
      const plain = JSON.stringify(dead("orders.ann.k"));
      for (const text of [
        ` ${plain}`,
        plain.replace("dead", "DEAD"),
        plain.replace("dead", "\\u0064ead"),
        plain.replace("stream", "Stream"),
      ]) {
        const response = await servers.finish(listed.client.request(subject, text, "", 200));
        expect(response?.body ?? "").toBe("");
      }
      const received: string[] = [];
      ann.client.subscribe("_INBOX.ann.same", (message) => received.push(message.subject));
      expect([
        await ann.succeeds(subject, pushing("_INBOX.ann.same")),
        await ann.succeeds(subject, pushing("push.ann.k")),
        await listed.succeeds(subject, pushing("push.bob.k")),
        await free.succeeds(subject, dead("orders.ann.k")),
      ]).toEqual([true, at === 0, true, true]);
      await servers.run(200);
      expect(received).toEqual(["S"]);
    },
  );

  test("renamed stream subjects and stream requests are checked", async () => {
    const { ann, free } = await start(at);
    const stream = { name: "NEW", subjects: ["secrets"] };
    for (const user of [ann, free]) {
      expect([
        await user.succeeds("mine.k", {}, `Midge-Restricted: no\r\n${schedule("orders.ann.k")}`),
        await user.succeeds("do.stream", stream),
        await user.succeeds("mapped", stream),
      ]).toEqual(Array(3).fill(user === free));
    }
  });

  test("an application's JSON gets no header, and streams do not store the mark", async () => {
    const { servers, ann, listed, free } = await start(at);
    const watcher = dial(servers, 4222);
    await watcher.follow(servers, [
      200,
      connect({ user: "free", pass: "free", headers: true }),
      "SUB own.> 1\r\n",
      100,
    ]);
    for (const body of [
      { sources: [{ name: "a" }] },
      { name: "Ann", age: 9, subjects: ["art"] },
      { action: "dead_letter" },
    ]) {
      expect([
        await ann.succeeds("own.ann.k", body),
        await listed.succeeds("own.ann.k", body),
      ]).toEqual([true, true]);
    }
    expect(watcher.received.split("\nMSG own.ann.k").length - 1).toBe(6);
    for (const headers of ["", schedule("own.ann.j")]) {
      expect(await ann.succeeds("own.ann.k", { name: "Ann", subjects: ["art"] }, headers)).toBe(
        true,
      );
      const stored = await servers.finish(
        free.client.request("$JS.hub.API.STREAM.MSG.GET.O", '{"last_by_subj":"own.ann.k"}'),
      );
      expect(atob(JSON.parse(stored?.body ?? "").message.hdrs ?? "")).toBe(
        headers && `NATS/1.0\r\n${headers}Nats-Rollup: sub\r\n\r\n`,
      );
    }
  });

  test("ordinary messages, and indirect writes in the user's own account, still work", async () => {
    const { ann, listed } = await start(at);
    expect([
      await ann.succeeds("mine.k", { name: "Ann", subjects: ["history"] }),
      await ann.succeeds("own.ann.k", {}, schedule("own.ann.j")),
      await ann.succeeds("$JS.hub.API.CONSUMER.CREATE.S", dead("own.ann.k")),
      await listed.succeeds("$JS.hub.API.CONSUMER.CREATE.S", dead("own.ann.k")),
    ]).toEqual([true, true, true, true]);
  });
});
