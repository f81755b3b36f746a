// While a cluster has a server of an older release, the settings that this server would ignore are
// rejected, whichever server leads.

import { expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ask, type Backup, backUp, restore } from "../support/jetstream/backup-client.ts";
import { openPreviousRelease, previousReleaseProblem } from "../support/previous-release.ts";
import { ServerCluster } from "../support/server-cluster.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

/** The last release without ordering per key and linearizable reads. */
const olderRelease = "6f5ed1f";
const limitMillis = 60_000;
const streamSettings = [
  ["midge.write_caching", { "midge.write_caching": "true" }],
  ["midge.reads", { "midge.reads": "linearizable" }],
  ["tiered storage", { "midge.tier.local_bytes": "1GB" }],
] as const;
const ordered = {
  durable_name: "C",
  ack_policy: "explicit",
  metadata: { "midge.order.key": "subject" },
};

function reasonFor(key: string): string {
  return `${key} is not supported by all JetStream servers; upgrade, start or remove old`;
}

/** Returns a backup of the stream "B", which has an ordered consumer. */
async function orderedBackup(): Promise<Backup> {
  const config = 'jetstream { store_dir: "js" }';
  await using server = await ServerProcess.start({ config, limitMillis });
  const client = await connect({ servers: server.url });
  await ask(client, "STREAM.CREATE.B", { name: "B" });
  await ask(client, "CONSUMER.CREATE.B.C", { stream_name: "B", config: ordered });
  const backup = await backUp(client, "B");
  await client.close();
  return backup;
}

/**
 * Repeats the attempt until it fails for the key, because the servers may still be electing a
 * leader. It must never succeed.
 */
async function expectRejected(key: string, attempt: () => Promise<unknown>): Promise<void> {
  const outcome = (): Promise<string | false> =>
    attempt().then(
      () => "accepted",
      (failure: Error) => failure.message.includes(reasonFor(key)) && "rejected",
    );
  expect(await waitUntil(`a response about ${key}`, outcome, limitMillis)).toBe("rejected");
}

async function moveMetaLeader(
  server: ServerProcess,
  system: NatsConnection,
  name: string,
): Promise<void> {
  const isLeader = async (): Promise<boolean> => {
    const response = await fetch(`http://127.0.0.1:${server.monitoringPort}/jsz`);
    const { leader } = JSON.parse(await response.text()).meta_cluster;
    if (leader && leader !== name) {
      // The request may reach the next leader, which rejects it only because it is the preferred
      // server.
      const request = { placement: { preferred: name } };
      await ask(system, "META.LEADER.STEPDOWN", request).catch(() => undefined);
    }
    return leader === name;
  };
  await waitUntil(`${name} is the meta leader`, isLeader, limitMillis);
}

test.skipIf(previousReleaseProblem(olderRelease) !== null)(
  "ordering per key, linearizable reads and tiered storage are rejected while the cluster has an older server",
  async () => {
    using previous = await openPreviousRelease(olderRelease);
    await using cluster = new ServerCluster({
      names: ["old", "new"],
      limitMillis,
      config: () => "accounts { $SYS { users: [{ user: sys, password: sys }] } }",
    });
    await cluster.start(0, previous.command);
    const server = await cluster.start(1);
    const backup = await orderedBackup();
    const client = await connect({ servers: server.url, reconnect: false });
    const system = await connect({
      servers: server.url,
      reconnect: false,
      user: "sys",
      pass: "sys",
    });
    const stream = { name: "S", num_replicas: 2 };
    const create = (): Promise<unknown> => ask(client, "STREAM.CREATE.S", stream).catch(() => null);
    await waitUntil("the stream is created", create, limitMillis);

    // The new server goes first: it protects an old meta leader only after that server's first
    // heartbeat has shown its level.
    for (const leader of ["new", "old", "new"]) {
      await moveMetaLeader(server, system, leader);
      for (const [name, metadata] of streamSettings) {
        const config = { ...backup.config, metadata };
        for (const attempt of [
          () => ask(client, "STREAM.CREATE.L", { name: "L", metadata }),
          () => ask(client, "STREAM.UPDATE.S", { ...stream, metadata }),
          () => restore(client, "B", { ...backup, config }),
        ]) {
          await expectRejected(name, attempt);
        }
      }
      for (const subject of ["LIST", "RESTORE.B", "RELEASE.B"]) {
        await expectRejected("tiered storage", () => ask(client, `STREAM.TIER.${subject}`, {}));
      }
    }
    await expectRejected("midge.order.key", () =>
      ask(client, "CONSUMER.CREATE.S.C", { stream_name: "S", config: ordered }),
    );
    // Only the meta leader sees the consumers in a backup.
    await expectRejected("midge.order.key", async () => {
      await moveMetaLeader(server, system, "new");
      return restore(client, "B", backup);
    });
    await expect(ask(client, "STREAM.INFO.B", "")).rejects.toThrow("stream not found");
    await Promise.all([client.close(), system.close()]);
  },
  300_000,
);
