// Official clients use the buckets, streams and MQTT client ids that an OpenID Connect rule grants.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { connectAsync } from "mqtt";
import { createServer } from "../../src/index.ts";
import { freePort } from "../support/held-ports.ts";
import { TestIssuer } from "../support/oidc-issuer.ts";

const rules = `{ match: { sub: admin } }, {
  buckets: { prefs: { read: ["{{sub}}.>", "shared.>"], write: "{{sub}}.>" } }
  streams: { ORDERS: "orders.{{sub}}.>" }
  mqtt_client_id: ["{{sub}}", "{{sub}}.*"]
}`;

async function start() {
  const stack = new AsyncDisposableStack();
  const issuer = stack.use(TestIssuer.serve());
  const mqttPort = freePort();
  const config = `oidc: ${issuer.entry(rules)}\nmqtt { listen: "127.0.0.1:${mqttPort}" }`;
  const server = stack.use(
    await createServer({ host: "127.0.0.1", port: 0, config, jetStream: true }),
  );
  const login = async (sub: string, key = sub) => {
    const options = { token: issuer.token({ sub }), inboxPrefix: `_INBOX.${key}` };
    return stack.adopt(await connect({ servers: server.url, ...options }), (one) => one.close());
  };
  return Object.assign(stack, { issuer, mqttPort, login });
}

test("a user reads and writes only the granted keys", async () => {
  await using world = await start();
  const all = await new Kvm(await world.login("admin")).create("prefs", { history: 64 });
  await all.put("bob.theme", "light");
  await all.put("shared.motto", "hello");
  const key = "auth0=7C42.theme";
  const buckets = new Kvm(await world.login("auth0|42", "auth0=7C42"));
  for (const isDirect of [false, true]) {
    const own = await buckets.open("prefs", { allow_direct: isDirect });
    await own.update(key, "dark", await own.create(key, "dim"));
    expect((await own.get(key))?.string()).toBe("dark");
    expect(await Array.fromAsync(await own.keys())).toEqual(["shared.motto", key]);
    const refusals = [
      own.get("bob.theme"),
      own.get(key, { revision: 1 }),
      own.put("shared.motto", ""),
      own.keys("bob.>"),
    ];
    for (const error of await Promise.all(refusals.map((one) => one.catch(String)))) {
      expect(error).toContain("Permissions Violation");
    }
    await own.purge(key);
  }
  // This much history needs flow control.
  const own = await buckets.open("prefs");
  await Promise.all(Array.from({ length: 20 }, () => own.put(key, new Uint8Array(500_000))));
  expect(await Array.fromAsync(await own.history({ key }))).toHaveLength(21);
});

test("users with the same consumer name each get their own consumer and subjects", async () => {
  await using world = await start();
  const admin = await jetstreamManager(await world.login("admin"));
  await admin.streams.add({ name: "ORDERS", subjects: ["orders.>"] });
  for (const name of ["ann", "bob"]) {
    const client = await world.login(name);
    const [js, manager] = [jetstream(client), await jetstreamManager(client)];
    await js.publish(`orders.${name}.1`, name);
    await manager.consumers.add("ORDERS", { durable_name: "work", ack_policy: "explicit" });
    await manager.consumers.update("ORDERS", "work", { max_deliver: 3 });
    const job = await (await js.consumers.get("ORDERS", "work")).next();
    const ordered = await (await js.consumers.get("ORDERS")).next();
    expect([job?.string(), await job?.ackAck(), ordered?.string()]).toEqual([name, true, name]);
    const { state } = await manager.streams.info("ORDERS", { subjects_filter: ">" });
    expect(state.subjects).toEqual({ [`orders.${name}.1`]: 1 });
    expect((await admin.consumers.info("ORDERS", `${name}=-work`)).ack_floor.consumer_seq).toBe(1);
  }
});

test("an MQTT client id must match the rule, unless the server assigns it", async () => {
  await using world = await start();
  const login = { username: "any", password: world.issuer.token(), reconnectPeriod: 0 };
  const results = ["ann", "ann.phone", "", "bob", "anna", "*"].map((clientId) =>
    connectAsync(`mqtt://127.0.0.1:${world.mqttPort}`, { ...login, clientId }).then(
      (client) => client.endAsync().then(() => 0),
      ({ code }) => code,
    ),
  );
  expect(await Promise.all(results)).toEqual([0, 0, 0, 2, 2, 2]);
});
