// Tests that the values which dashboards sum over the servers of a cluster count each message and
// consumer correctly.

import { expect, test } from "bun:test";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { readMetrics } from "../support/metrics-text.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";

interface AccountReport {
  readonly storage: number;
  readonly stream_detail: readonly {
    readonly consumer_detail?: readonly { readonly num_pending: number }[];
    readonly consumer_raft_groups?: readonly { readonly raft_group: string }[];
  }[];
}

test("a consumer's lag is counted once, and every server reports the account's whole usage", async () => {
  const member = { config: "jetstream { store_dir: data }" };
  await using mesh = await ServerMesh.start([{}, member, member]);
  const servers = mesh.servers.slice(1);
  const client = await connect({ servers: mesh.at(1).url });
  const { streams, consumers } = await jetstreamManager(client, { checkAPI: false });
  const stream = { name: "S", subjects: ["s"], num_replicas: 2 };
  await waitUntil("a meta leader", () => streams.add(stream).catch(() => null), 30_000);
  const ack_policy = AckPolicy.Explicit;
  await consumers.add("S", { durable_name: "replicated", ack_policy });
  await consumers.add("S", { durable_name: "single", ack_policy, num_replicas: 1 });
  for (let count = 0; count < 5; count++) {
    await jetstream(client).publish("s", "x");
  }
  await (await (await jetstream(client).consumers.get("S", "single")).next())?.ackAck();
  const { bytes } = (await streams.info("S")).state;
  await client.close();

  const reports = await waitUntil(
    "the usage of both replicas",
    async () => {
      const pages = await Promise.all(
        servers.map((server) => server.page("/jsz?consumers=1&raft=1")),
      );
      const accounts = pages.flatMap((page) => page["account_details"] as AccountReport[]);
      return accounts.every(({ storage }) => storage === 2 * bytes) ? accounts : null;
    },
    30_000,
  );
  const listed = reports.flatMap(({ stream_detail: [one] }) => one?.consumer_detail ?? []);
  expect(listed.map((consumer) => consumer.num_pending).sort()).toEqual([0, 4, 5]);
  // `nats server consumer-check` tells consumers apart by these names.
  const groups = reports.flatMap(({ stream_detail: [one] }) => one?.consumer_raft_groups ?? []);
  expect([groups.length, new Set(groups.map((one) => one.raft_group)).size]).toEqual([3, 2]);

  const scrapes = await Promise.all(
    servers.map(async ({ monitoringPort }) => {
      const response = await fetch(`http://127.0.0.1:${monitoringPort}/metrics`);
      return readMetrics(await response.text(), false);
    }),
  );
  const values = (name: string): number[] =>
    scrapes
      .flatMap((one) => one.get(`jetstream_${name}`)?.samples ?? [])
      .map((one) => one.value)
      .sort();
  expect(values("consumer_num_pending")).toEqual([0, 4, 5]);
  expect(values("server_total_consumers")).toEqual([1, 2]);
  expect(values("stream_consumer_count")).toEqual([1, 2]);
  expect(values("account_storage_used")).toEqual([2 * bytes, 2 * bytes]);
  expect(values("consumer_last_ack_seconds")).toHaveLength(1);
  expect(values("consumer_last_delivery_seconds")).toHaveLength(1);
});
