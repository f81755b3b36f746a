// Tests operating leaf nodes: connecting through a proxy, monitoring endpoints and configuration
// reloads.

import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { AckPolicy, jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { HeldPorts } from "../support/held-ports.ts";
import { leafnodePortOf, startLeafnodePair, untilLinked } from "../support/leafnode-pair.ts";
import { ServerProcess } from "../support/server-process.ts";
import { startSharedDomain } from "../support/shared-domain.ts";
import { waitUntil } from "../support/wait-until.ts";

interface Line {
  far: Bun.Socket | null;
}

/** An HTTP proxy that accepts one set of credentials and tunnels to any loopback port. */
function openProxy(asked: string[]): Bun.TCPSocketListener<Line> {
  return Bun.listen<Line>({
    hostname: "127.0.0.1",
    port: 0,
    data: { far: null },
    socket: {
      open: (near) => {
        near.data = { far: null };
      },
      data: async (near, chunk) => {
        if (near.data.far !== null) {
          near.data.far.write(Uint8Array.from(chunk));
          return;
        }
        const text = chunk.toString();
        asked.push(text.replaceAll(/\d{4,5}/g, "PORT"));
        const port = Number(/^CONNECT 127\.0\.0\.1:(\d+)/.exec(text)?.[1] ?? 0);
        near.data.far = await Bun.connect({
          hostname: "127.0.0.1",
          port,
          socket: {
            data: (_far, bytes) => void near.write(Uint8Array.from(bytes)),
            close: () => void near.end(),
          },
        });
        near.write("HTTP/1.1 200 Connection established\r\n\r\n");
      },
      close: (near) => void near.data.far?.end(),
    },
  });
}

test("a hub is reached by a websocket through a proxy", async () => {
  const asked: string[] = [];
  using proxy = openProxy(asked);
  await using pair = await startLeafnodePair({
    hubConfig: 'websocket { listen: "127.0.0.1:-1", no_tls: true }',
    scheme: "ws",
    remote: `proxy { url: "http://127.0.0.1:${proxy.port}", username: u, password: p }`,
  });
  expect(pair.atLeaf.isClosed()).toBeFalse();
  expect(asked[0]).toBe(
    "CONNECT 127.0.0.1:PORT HTTP/1.1\r\nHost: 127.0.0.1:PORT\r\nProxy-Authorization: Basic dTpw\r\n\r\n",
  );
});

test("monitoring endpoints list the links, and a reload adds and removes them", async () => {
  await using hub = await ServerProcess.start({
    config: 'server_name: hub\nleafnodes { listen: "127.0.0.1:-1" }',
    monitoring: true,
  });
  const url = `nats://127.0.0.1:${await leafnodePortOf(hub)}`;
  const config = (remotes: string): string =>
    `server_name: edge\nleafnodes { listen: "127.0.0.1:-1", remotes: [${remotes}] }`;
  await using edge = await ServerProcess.start({ config: config(""), monitoring: true });
  const links = async (server: ServerProcess): Promise<unknown> =>
    (await server.page("/leafz"))["leafs"];
  expect(await links(edge)).toEqual([]);
  const reload = (remotes: string): void => {
    writeFileSync(join(edge.directory, "server.conf"), config(remotes));
    edge.signal("SIGHUP");
  };
  reload(`{ url: "${url}" }`);
  const atHub = await connect({ servers: hub.url });
  const atEdge = await connect({ servers: edge.url });
  await untilLinked(atHub, atEdge);
  expect(await links(edge)).toMatchObject([{ name: "hub", is_spoke: true, account: "$G" }]);
  expect(await links(hub)).toMatchObject([{ name: "edge", is_spoke: false, account: "$G" }]);
  expect(await hub.page("/varz")).toMatchObject({ leafnodes: 1 });
  reload("");
  await waitUntil("the end of the link", async () => {
    const { leafnodes } = await hub.page("/varz");
    return leafnodes === 0;
  });
  await atHub.close();
  await atEdge.close();
});

test("a leaf node with allow_responses can respond as many times as its user permits", async () => {
  await using pair = await startLeafnodePair({
    hubConfig: `accounts { A { users: [{ user: a, password: a }, { user: l, password: p, permissions {
      publish: ["linked.*", "_INBOX.>"], subscribe: ">", allow_responses: { max: 2, expires: "1m" }
    } }] } }`,
    login: "l:p",
    hubUser: { user: "a", pass: "a" },
  });
  const { atHub, atLeaf } = pair;
  atLeaf.subscribe("service", {
    callback: (_error, message) => {
      for (const answer of ["one", "two", "three"]) {
        message.respond(answer);
      }
    },
  });
  await atLeaf.flush();
  const answers: string[] = [];
  atHub.subscribe("answers.*", {
    callback: (_error, message) => void answers.push(message.string()),
  });
  await untilLinked(atHub, atLeaf);
  atLeaf.publish("answers.1", "nobody asked");
  atHub.publish("service", "", { reply: "answers.1" });
  await waitUntil("the answers", () => answers.length >= 2);
  await untilLinked(atHub, atLeaf);
  expect(answers).toEqual(["one", "two"]);
  expect(pair.hub.log()).not.toContain("Violation");
});

test.each(["hub", "leaf"] as const)(
  "clients on the side without JetStream use the streams of the %s if both share a domain",
  async (side) => {
    await using shared = await startSharedDomain({}, side);
    const { far, fromFar, fromNear } = shared;
    await fromFar.streams.add({ name: "S", subjects: ["s.*"] });
    expect(await fromNear.streams.names().next()).toEqual(["S"]);
    const streams = jetstream(far);
    await waitUntil("the stream's interest", () =>
      streams.publish("s.1", "hello").catch(() => null),
    );
    await fromFar.consumers.add("S", { durable_name: "C", ack_policy: AckPolicy.Explicit });
    const consumer = await streams.consumers.get("S", "C");
    const message = await waitUntil("the message", () => consumer.next().catch(() => null));
    expect(message.string()).toBe("hello");
    expect(await message.ackAck()).toBeTrue();
    expect((await fromNear.consumers.info("S", "C")).num_ack_pending).toBe(0);
  },
);

test("an unclustered leaf node reports its own name as the cluster name to clients", async () => {
  using held = new HeldPorts();
  await using server = await ServerProcess.start({
    config: `server_name: edge\nleafnodes { remotes: [{ url: "nats://127.0.0.1:${held.takeClosing()}" }] }`,
    monitoring: true,
  });
  const client = await connect({ servers: server.url });
  expect(client.info).toMatchObject({ cluster: "edge" });
  await client.close();
  expect(await server.page("/varz")).toMatchObject({ cluster: {} });
  expect(server.log()).not.toContain("Cluster:");
});

test("a rejected leaf node produces an event and is listed among the closed connections", async () => {
  await using hub = await ServerProcess.start({
    monitoring: true,
    config: `accounts { SYS { users: [{ user: admin, password: secret }] } }
      system_account: SYS
      leafnodes { listen: "127.0.0.1:-1", authorization { user: edge, password: right } }`,
  });
  const admin = await connect({ port: hub.port, user: "admin", pass: "secret" });
  const events = admin.subscribe("$SYS.SERVER.*.CLIENT.AUTH.ERR", { max: 1 });
  await admin.flush();
  const url = `nats://edge:wrong@127.0.0.1:${await leafnodePortOf(hub)}`;
  await using _leaf = await ServerProcess.start({
    config: `server_name: edge, leafnodes { remotes: [{ url: "${url}" }] }`,
  });
  const reason = "Authentication Failure";
  for await (const event of events) {
    expect(event.json()).toMatchObject({ client: { kind: "Leafnode", name: "edge" }, reason });
  }
  const { connections } = await hub.page("/connz?state=closed");
  expect(connections).toContainEqual(expect.objectContaining({ kind: "Leafnode", reason }));
  await admin.close();
});

test("a leaf node reports its own link in /leafz and in connection events", async () => {
  await using hub = await ServerProcess.start({
    config:
      'leafnodes { listen: "127.0.0.1:-1" }\nwebsocket { listen: "127.0.0.1:-1", no_tls: true }',
  });
  const remote = `url: "ws://127.0.0.1:${hub.websocketPort}", account: APP, first_info_timeout: "15s"`;
  await using leaf = await ServerProcess.start({
    monitoring: true,
    config: `accounts { APP {}, SYS { users: [{ user: admin, password: secret }] } }
      system_account: SYS
      leafnodes { isolate: true, remotes: [{ ${remote} }] }`,
  });
  await waitUntil("the link", async () => (await leaf.page("/leafz"))["leafnodes"] === 1);
  expect(await leaf.page("/leafz")).toMatchObject({
    leafs: [{ websocket: true, is_isolated: true }],
  });
  const admin = await connect({ port: leaf.port, user: "admin", pass: "secret" });
  const events = admin.subscribe("$SYS.ACCOUNT.APP.DISCONNECT", { max: 1 });
  await admin.flush();
  hub.signal("SIGINT");
  const [event] = await Array.fromAsync(events);
  expect(event?.json<object>()).toMatchObject({ client: { kind: "Leafnode", acc: "APP" } });
  await admin.close();
});
