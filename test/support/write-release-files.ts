// Has the source of a release write short-lived files and caches on a simulated disk, and adds
// each part to release-stores/ as the fixture COMMIT-PART:
//
//   bun test/support/write-release-files.ts COMMIT CHECKOUT PART...
//
// `parts` lists the parts. The tests whose names begin with `release-` describe what they
// must contain. No private key is kept.

import { X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import { defaultOptions } from "../../src/config/options/options.ts";
import type { SimulatedDisk } from "../simulation/host/simulated-disk.ts";
import { createStream, publish, succeeded } from "../simulation/streams/support/stored-files.ts";
import type { StreamCluster } from "../simulation/streams/support/stream-cluster.ts";
import { startImport } from "./imported-servers.ts";
import { OcspResponder } from "./ocsp-responder.ts";
import { addFixture } from "./release-fixtures.ts";
import { signToken, type TestAccount, TestOperator } from "./tokens.ts";

interface Written {
  readonly writtenMillis: number;
  readonly files: Record<string, Uint8Array | string>;
}

/** The modules that are loaded from the checkout. */
type Release = typeof import("../simulation/streams/support/stream-cluster.ts") &
  typeof import("../simulation/cluster/configured-servers.ts") &
  typeof import("../unit/auth/oidc/oidc-rig.ts") &
  typeof import("../../src/config/options/ocsp-options.ts") &
  typeof import("../../src/host/tls/bun-ocsp.ts") &
  typeof import("../../src/server/store-import.ts") &
  typeof import("../../src/tls/ocsp/ocsp-verifier.ts") &
  typeof import("../../src/tls/ocsp/response-cache.ts");

const [commit = "", checkout = "", ...wanted] = process.argv.slice(2);
const modules: readonly string[] = [
  "test/simulation/streams/support/stream-cluster.ts",
  "test/simulation/cluster/configured-servers.ts",
  "test/unit/auth/oidc/oidc-rig.ts",
  "src/config/options/ocsp-options.ts",
  "src/host/tls/bun-ocsp.ts",
  "src/server/store-import.ts",
  "src/tls/ocsp/ocsp-verifier.ts",
  "src/tls/ocsp/response-cache.ts",
];
const release: Release = Object.assign(
  {},
  ...(await Promise.all(modules.map((path) => import(resolve(checkout, path))))),
);

function filesIn(disk: SimulatedDisk, directory: string, name: string): Written["files"] {
  const files = [...disk.files()].filter(([path]) => path.startsWith(`${directory}/`));
  return Object.fromEntries(files.map(([path, bytes]) => [path.replace(directory, name), bytes]));
}

async function storesAfter(cluster: StreamCluster, story: () => Promise<void>): Promise<Written> {
  const servers = cluster.alive;
  await cluster.play(story);
  const stores = servers.map((at) =>
    filesIn(cluster.machine(at).disk, "/data", cluster.options(at).serverName ?? `${at}`),
  );
  const writtenMillis = cluster.simulation.time.wallMillis();
  return { writtenMillis, files: Object.assign({}, ...stores) };
}

function scrubbing(): Promise<Written> {
  const cluster = release.StreamCluster.standalone(1, { scrubRate: 0 });
  return storesAfter(cluster, async () => {
    for (const name of ["A", "B", "C"]) {
      await createStream(cluster, name, {});
      await publish(cluster, 0, name, ["1"]);
    }
    for (let count = 0; count < 3; count++) {
      await cluster.pause(2000);
      await publish(cluster, 0, "B", ["x".repeat(600_000)]);
    }
    await cluster.stop(0);
    cluster.kill(0);
    cluster.start(0, { jetStream: { ...cluster.options(0).jetStream, scrubRate: 256 * 1024 } });
    await cluster.pause(8500);
    await cluster.stop(0);
  });
}

function pulling(end: "stop" | "kill"): Promise<Written> {
  const cluster = new release.StreamCluster(1);
  return storesAfter(cluster, async () => {
    await createStream(cluster, "S", { num_replicas: 3 });
    const consumer = { stream_name: "S", config: { durable_name: "C", ack_wait: 3600e9 } };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", consumer, succeeded);
    const client = cluster.client(0);
    for (const [inbox, batch] of Object.entries({ first: 3, second: 5 })) {
      client.subscribe(inbox, () => undefined);
      client.publish(
        "$JS.API.CONSUMER.MSG.NEXT.S.C",
        `{"batch":${batch},"expires":120000000000}`,
        inbox,
      );
    }
    await publish(cluster, 0, "S", ["a"]);
    await cluster.pause(5000);
    await Promise.all(cluster.alive.map((at) => cluster[end](at)));
  });
}

function purging(): Promise<Written> {
  const cluster = release.StreamCluster.standalone(1);
  return storesAfter(cluster, async () => {
    await createStream(cluster, "S", {});
    await publish(cluster, 0, "S", ["secret 1", "secret 2"]);
    await cluster.ask(0, "$JS.API.STREAM.PURGE.S", "", succeeded);
    await publish(cluster, 0, "S", ["kept"]);
    await cluster.stop(0);
  });
}

function reserving(): Promise<Written> {
  const cluster = release.StreamCluster.standalone(1);
  return storesAfter(cluster, async () => {
    await createStream(cluster, "Q", { subjects: ["a", "b"], retention: "workqueue" });
    const config = { durable_name: "W", filter_subject: "a", ack_policy: "explicit" };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.Q.W", { stream_name: "Q", config }, succeeded);
    await createStream(cluster, "M", { subjects: [], mirror: { name: "Q" } });
    await cluster.pause(2000);
    await cluster.ask(0, "$JS.API.CONSUMER.DELETE.Q.W", "", succeeded);
    await cluster.stop(0);
  });
}

async function importing(): Promise<Written> {
  const servers = new release.ConfiguredServers();
  const directory = "/data/midge-data";
  const files: Written["files"] = {};
  for (const at of [0, 1]) {
    startImport(servers, at);
    const { disk } = servers.host(at);
    const rename = disk.rename.bind(disk);
    disk.rename = (from, to): void => {
      rename(from, to);
      if (to.endsWith("/remainder")) {
        disk.rename = rename;
        Object.assign(files, structuredClone(filesIn(disk, directory, `s${at}/midge-data`)));
      }
    };
  }
  await servers.run(10_000);
  release.declareServerLost(servers.host(0), defaultOptions.jetStream, directory, "s2");
  await servers.run(20_000);
  return { writtenMillis: servers.simulation.time.wallMillis(), files };
}

async function resolver(): Promise<Written> {
  const operator = new TestOperator();
  const servers = new release.ConfiguredServers();
  const files: Written["files"] = { operator: operator.token() };
  const ask = async (kind: "push" | "delete", account: TestAccount): Promise<void> => {
    const store = servers.at(0).accountSource.claimsStore;
    const removal = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
    const response =
      kind === "push"
        ? store?.update(null, account.token({}, { iat: 100 }))
        : store?.remove(
            signToken(operator.keys, { ...removal, kind: "generic", more: { iat: 200 } }),
          );
    await servers.finish(Promise.resolve(response));
  };
  for (const [name, isHard, steps] of [
    ["kept", false, ["push"]],
    ["soft", false, ["push", "delete"]],
    ["hard", true, ["push", "delete"]],
    ["restored", true, ["push", "delete", "push"]],
  ] as const) {
    const account = operator.account(name);
    const settings = `{ type: full, dir: /jwt, allow_delete: true, hard_delete: ${isHard} }`;
    const server = servers.start(0, operator.config({}, settings));
    await servers.run(1000);
    for (const step of steps) {
      await ask(step, account);
    }
    await servers.finish(server.stop());
    servers.kill(0);
    files[name] = `${account.id}|${account.token({}, { iat: 100 })}`;
  }
  const { disk } = servers.simulation.machine(release.ip(0));
  const writtenMillis = servers.simulation.time.wallMillis();
  return { writtenMillis, files: { ...files, ...filesIn(disk, "/jwt", "jwt") } };
}

async function oidc(): Promise<Written> {
  using rig = await new release.OidcRig().load("{}", 'cache_dir: "/keys"');
  const { disk } = rig.host;
  const files = disk.list("/keys").map((name) => [`keys/${name}`, disk.readText(`/keys/${name}`)]);
  const writtenMillis = rig.host.clock.wallMillis();
  return { writtenMillis, files: { ...Object.fromEntries(files), token: rig.issuer.token() } };
}

async function ocsp(): Promise<Written> {
  using ca = new OcspResponder();
  const { simulation } = new release.ConfiguredServers();
  const machine = simulation.machine(release.ip(0));
  machine.wallOffsetMillis = Date.now() - simulation.time.wallMillis();
  const host = machine.begin();
  const options = { ...release.defaultOcspCacheOptions, directory: "/cache" };
  const cache = new release.ResponseCache(host, options);
  const verifier = new release.OcspVerifier({
    cache,
    ocsp: new release.BunOcsp(),
    s2: host.compression.s2,
    clock: { wallMillis: Date.now },
    log: host.log,
    publish: () => undefined,
  });
  const root = new X509Certificate(ca.root.alone).raw;
  const files: Written["files"] = { root };
  for (const status of ["good", "revoked"] as const) {
    const peer = new X509Certificate(ca.issue(status, { status }).alone).raw;
    await verifier.check([peer, root], release.defaultOcspPeerOptions, "client");
    files[status] = peer;
  }
  const closed = cache.close();
  await simulation.time.run(1000);
  await closed;
  return {
    writtenMillis: Date.now(),
    files: { ...files, ...filesIn(machine.disk, "/cache", "cache") },
  };
}

const parts: Record<string, () => Promise<Written>> = {
  /** A server that stopped while it scrubbed the second segment of B. */
  scrubbing,
  /** A cluster that stopped with two open pull requests. */
  "stopped-pulls": () => pulling("stop"),
  /** A cluster that was killed with two open pull requests. */
  "killed-pulls": () => pulling("kill"),
  /** A server that stopped before it had erased the messages of a purge. */
  purging,
  /** A work queue with a mirror, whose worker for the subject `a` was just deleted. */
  reserving,
  /** Two servers that were killed when their import had just continued without s2. */
  importing,
  /** A resolver's directory, the operator's JWT and `account|JWT` of each account. */
  resolver,
  /** The saved keys of an issuer, and a token that it signed. */
  oidc,
  /** An OCSP cache, and the certificates of its responses. */
  ocsp,
};

for (const [name, write] of Object.entries(parts)) {
  if (wanted.includes(name)) {
    const { writtenMillis, files } = await write();
    await addFixture(`${commit}-${name}`, files, writtenMillis);
  }
}
