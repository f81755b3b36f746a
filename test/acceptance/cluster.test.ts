// Tests a cluster in which each server is configured with one route address, and each official
// client with one server.

import { expect, test } from "bun:test";
import { connect } from "@nats-io/transport-node";
import { ServerMesh, seesOthers } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";

test("a client configured with one server fails over to another when that one stops", async () => {
  await using mesh = await ServerMesh.start([{}, {}, {}]);
  const [first, second, third] = [0, 1, 2].map((index) => mesh.at(index));
  await using client = await connect({ port: mesh.at(0).port, reconnectTimeWait: 50 });
  await using other = await connect({ port: mesh.at(2).port });
  const urls = [first, second, third].map((server) => `127.0.0.1:${server?.port}`);
  expect(client.info?.connect_urls?.toSorted()).toEqual(urls.toSorted());
  const heard: string[] = [];
  client.subscribe("news", { callback: (_error, message) => void heard.push(message.string()) });
  await client.flush();

  mesh.at(0).signal("SIGKILL");
  await waitUntil("another server", () => client.getServer() !== urls[0] && !client.isClosed());
  await waitUntil("news", async () => {
    other.publish("news", "still here");
    await other.flush();
    return heard.length > 0;
  });
  await Promise.all([1, 2].map((index) => seesOthers(mesh.at(index), 1)));
  await waitUntil("fewer servers", () => other.info?.connect_urls?.length === 2);
});

test("a stopping server gives its clients the addresses of the others", async () => {
  await using mesh = await ServerMesh.start([{}, {}, {}]);
  const client = await connect({ port: mesh.at(0).port, reconnect: false });
  expect(client.info?.connect_urls).toHaveLength(3);
  const lost: string[] = [];
  const watching = (async () => {
    for await (const status of client.status()) {
      lost.push(...(status.type === "update" ? (status.deleted ?? []) : []));
    }
  })();
  mesh.at(0).signal("SIGTERM");
  await client.closed();
  await watching;
  expect(lost).toEqual([]);
});

test("a reload changes the pool and the accounts of a running cluster", async () => {
  await using mesh = await ServerMesh.start([{}, {}]);
  const pages = async (): Promise<readonly unknown[]> => {
    const { routes } = (await mesh.at(0).page("/routez")) as { routes: { account?: string }[] };
    return routes.map(({ account = "" }) => account).sort();
  };
  await waitUntil("all connections", async () => (await pages()).length === 4);
  expect(await pages()).toEqual(["", "", "", "$SYS"]);
  for (const server of mesh.servers) {
    const path = `${server.directory}/server.conf`;
    const text = await Bun.file(path).text();
    await Bun.write(path, text.replace("cluster {", 'cluster { pool_size: 1, accounts: ["$G"],'));
    server.signal("SIGHUP");
  }
  await waitUntil("other connections", async () => (await pages()).join() === ",$G,$SYS", 15_000);
  await using client = await connect({ port: mesh.at(0).port });
  await using other = await connect({ port: mesh.at(1).port });
  other.subscribe("ask", { callback: (_error, message) => void message.respond("yes") });
  const answer = await waitUntil("an answer", () =>
    client.request("ask", "", { timeout: 500 }).catch(() => null),
  );
  expect(answer.string()).toBe("yes");
});
