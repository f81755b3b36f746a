// Tests that every server's dashboard endpoints, and the doctor command, describe the whole
// cluster.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import type { ClusterStatusBody } from "../../src/dashboard/cluster/cluster-status.ts";
import { examineServer } from "../../src/doctor/server-examination.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const waitMillis = 20_000;

async function statusOf(server: ServerProcess): Promise<ClusterStatusBody> {
  return (await server.page("/dashboard/cluster")) as unknown as ClusterStatusBody;
}

/** Waits until the errors and warnings are exactly these. */
async function expectFindings(server: ServerProcess, expected: readonly string[]): Promise<void> {
  let found: readonly string[] = [];
  await waitUntil(
    "the findings",
    async () => {
      found = (await statusOf(server)).findings
        .filter(({ severity }) => severity !== "note")
        .map(({ check, subject }) => `${check} ${subject}`)
        .sort();
      return found.join() === expected.join();
    },
    waitMillis,
  ).catch(() => undefined);
  expect(found).toEqual(expected);
}

const httpClient = {
  get: async (url: string) => {
    const response = await fetch(url);
    return { status: response.status, body: await response.text() };
  },
};

test("any server shows the streams, problems and failed servers of the whole cluster", async () => {
  await using mesh = await ServerMesh.start(
    [0, 1, 2].map((at) => ({ config: `server_tags: [t${at}], jetstream { store_dir: streams }` })),
  );
  const viewer = mesh.at(0);
  const connection = await connect({ port: viewer.port });
  const manager = await jetstreamManager(connection, { timeout: 1000, checkAPI: false });
  for (const config of [
    { name: "ALL", num_replicas: 3 },
    { name: "ONE", placement: { cluster: "mesh", tags: ["t1"] } },
    { name: "TWO", placement: { cluster: "mesh", tags: ["t2"] } },
  ]) {
    await waitUntil(config.name, () => manager.streams.add(config).catch(() => null), waitMillis);
  }
  for (const subject of ["ONE", "ONE", "TWO"]) {
    await jetstream(connection).publish(subject, "secret");
  }
  await expectFindings(viewer, []);
  expect(await viewer.page("/dashboard/streams?sort=messages")).toMatchObject({
    total: 3,
    streams: [
      { name: "ONE", messages: 2, cluster: { leader: "s1" } },
      { name: "TWO", messages: 1, cluster: { leader: "s2" } },
      { name: "ALL", messages: 0, cluster: { replicas: [{}, {}] } },
    ],
  });
  expect(await viewer.page("/dashboard/streams?sort=-messages&limit=2")).toMatchObject({
    streams: [{ name: "ALL" }, { name: "TWO" }],
  });

  const remote = await connect({ port: mesh.at(1).port, name: "remote", reconnect: false });
  remote.subscribe("far.away");
  await remote.flush();
  expect(await viewer.page("/dashboard/connections?sort=msgs_from")).toMatchObject({
    total: 2,
    connections: [{ server: "s0" }, { server: "s1", name: "remote" }],
    missing: [],
  });
  expect(await viewer.page("/dashboard/connections?sort=-msgs_from&limit=1")).toMatchObject({
    connections: [{ name: "remote" }],
  });
  expect(
    await viewer.page(`/dashboard/connections?server=s1&cid=${remote.info?.client_id}`),
  ).toMatchObject({
    connections: [{ subscriptions_list_detail: [{ subject: "far.away" }] }],
  });
  expect(await viewer.page("/dashboard/connections?server=other")).toMatchObject({
    missing: [{ server: "other", reason: "it is not a running server of this cluster" }],
  });
  await remote.close();

  const stuck = {
    durable_name: "stuck",
    ack_policy: "explicit",
    max_ack_pending: 1,
    ack_wait: 1e9,
  } as const;
  await manager.consumers.add("ONE", stuck);
  await (await jetstream(connection).consumers.get("ONE", "stuck")).next();
  const stalled = "consumer_stalled consumer '$G > ONE > stuck'";
  await expectFindings(viewer, [stalled]);
  const detail = await viewer.page("/dashboard/stream?account=$G&name=ONE&consumer=stuck");
  expect(detail).toMatchObject({
    consumers: [{ num_pending: 1, unacknowledged: [{ seq: 1, deliveries: 1 }] }],
  });
  expect(JSON.stringify(detail)).not.toContain("secret");

  const before = Date.now();
  mesh.at(2).signal("SIGKILL");
  await expectFindings(viewer, [
    stalled,
    "replica_down stream '$G > ALL'",
    "server_down server 's2'",
    "stream_no_quorum stream '$G > TWO'",
  ]);
  const { servers, findings } = await statusOf(viewer);
  expect(servers.map(({ name, state }) => `${name} ${state}`)).toEqual([
    "s0 up",
    "s1 up",
    "s2 down",
  ]);
  expect(servers[2]?.last_seen).toBeGreaterThan(before - 60_000);
  expect(await viewer.page("/dashboard/stream?account=$G&name=TWO")).toMatchObject({
    offline: "no report from s2",
    config: { name: "TWO" },
  });
  const url = `http://127.0.0.1:${viewer.monitoringPort}`;
  const diagnostics = await Array.fromAsync(examineServer(httpClient, url, Date.now()));
  expect(diagnostics.map(({ subject, advice }) => subject + advice)).toEqual(
    findings.map(({ subject, advice }) => subject + advice),
  );
  await connection.close();
});

test("a stream's dependents are found on every server, and a failed server is named", async () => {
  await using mesh = await ServerMesh.start(
    [0, 1, 2].map((at) => ({ config: `server_tags: [t${at}], jetstream { store_dir: streams }` })),
  );
  await using connection = await connect({ port: mesh.at(0).port });
  const manager = await jetstreamManager(connection, { timeout: 1000, checkAPI: false });
  const far = { placement: { cluster: "mesh", tags: ["t2"] } };
  for (const config of [
    { name: "DEAD", subjects: ["dead.>"], num_replicas: 3 },
    { name: "JOBS", ...far },
    { name: "COPY", mirror: { name: "DEAD" }, ...far },
    { name: "ALL", sources: [{ name: "JOBS" }, { name: "DEAD" }], num_replicas: 3 },
    { name: "FOREIGN", mirror: { name: "DEAD", external: { api: "$JS.hub.API" } } },
  ]) {
    await waitUntil(config.name, () => manager.streams.add(config).catch(() => null), waitMillis);
  }
  for (const [name, metadata] of [
    ["worker", { "midge.dead_letter.subject": "dead.jobs" }],
    ["plain", {}],
  ] as const) {
    const config = { durable_name: name, ack_policy: "explicit", metadata } as const;
    await waitUntil(
      name,
      () => manager.consumers.add("JOBS", config).catch(() => null),
      waitMillis,
    );
  }
  const read = () => mesh.at(0).page("/dashboard/dependents?account=$G&name=DEAD");
  const copies = [
    { kind: "mirror", stream: "COPY" },
    { kind: "source", stream: "ALL" },
  ];
  expect(await read()).toEqual({
    dependents: [{ kind: "dead_letters", stream: "JOBS", consumer: "worker" }, ...copies],
    missing: [],
  });
  mesh.at(2).signal("SIGKILL");
  await mesh.at(2).exited();
  expect(await read()).toEqual({ dependents: copies, missing: ["s2"] });
});

test("a server without JetStream stays listed after it fails", async () => {
  await using mesh = await ServerMesh.start([{}, {}]);
  const viewer = mesh.at(0);
  await waitUntil(
    "both reports",
    async () => (await statusOf(viewer)).servers[1]?.stats,
    waitMillis,
  );
  mesh.at(1).signal("SIGKILL");
  await expectFindings(viewer, ["server_down server 's1'"]);
});

test("an open monitoring port does not show a server that requires http_auth", async () => {
  await using open = await ServerProcess.start({
    monitoring: true,
    config: 'server_name: open, cluster { name: c, listen: "127.0.0.1:-1" }',
  });
  await using guarded = await ServerProcess.start({
    monitoring: true,
    config: `server_name: guarded, http_auth { user: ops, password: secret }
      cluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:${open.clusterPort}"] }`,
  });
  const isRefused = async (): Promise<boolean> =>
    (await statusOf(open)).findings.some(({ problem }) => problem.includes("http_auth"));
  await waitUntil("a refusal", isRefused, waitMillis);
  expect((await statusOf(open)).servers.map(({ stats }) => stats !== undefined)).toEqual([
    false,
    true,
  ]);
  const response = await fetch(`http://127.0.0.1:${guarded.monitoringPort}/dashboard/cluster`, {
    headers: { authorization: `Basic ${btoa("ops:secret")}` },
  });
  expect(await response.json()).toMatchObject({ servers: [{ stats: {} }, { stats: {} }] });
});

test("a report larger than max_payload is replaced by an error instead of closing the route", async () => {
  await using mesh = await ServerMesh.start([0, 1].map(() => ({ config: "max_payload: 4096" })));
  const remote = await connect({ port: mesh.at(1).port, reconnect: false });
  for (let at = 0; at < 200; at++) {
    remote.subscribe(`a.subject.with.many.tokens.${at}`);
  }
  await remote.flush();
  const path = `/dashboard/connections?server=s1&cid=${remote.info?.client_id}`;
  await waitUntil(
    "the error",
    async () => JSON.stringify(await mesh.at(0).page(path)).includes("larger than max_payload"),
    waitMillis,
  );
  await remote.close();
}, 60_000);
