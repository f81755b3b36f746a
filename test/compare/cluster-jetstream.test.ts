// Tests a cluster in which only one server has JetStream. Clients of the other servers must be able
// to use its streams.

import { describe, expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const others = [
  ["midge", serverCommand()],
  ...(hasReference ? [["nats-server", referenceCommand]] : []),
];

describe(`streams of another server${skipNote}`, () => {
  test.each(others as [string, readonly string[]][])(
    "requested by a client of %s",
    async (_name, command) => {
      await using mesh = await ServerMesh.start([
        { config: "jetstream { store_dir: data }" },
        { command },
      ]);
      await using client = await connect({ port: mesh.at(1).port, ignoreClusterUpdates: true });
      const manager = await waitUntil("an answer", () =>
        jetstreamManager(client).catch(() => null),
      );
      await manager.streams.add({ name: "S", subjects: ["s.*"] });
      await mesh.hear(0, "s.*");
      const streams = jetstream(client);
      const stored = await streams.publish("s.one", "first");
      expect([stored.stream, stored.seq]).toEqual(["S", 1]);
      await streams.publish("s.two", "second");
      await manager.consumers.add("S", { durable_name: "C", ack_policy: "explicit" });
      const consumer = await streams.consumers.get("S", "C");
      const heard: string[] = [];
      for await (const message of await consumer.fetch({ max_messages: 2, expires: 2000 })) {
        heard.push(`${message.subject} ${message.string()}`);
        expect(await message.ackAck()).toBe(true);
      }
      expect(heard).toEqual(["s.one first", "s.two second"]);
      const { num_pending: pending, num_ack_pending: open } = await manager.consumers.info(
        "S",
        "C",
      );
      expect([pending, open]).toEqual([0, 0]);
      expect((await manager.streams.list().next()).map(({ config }) => config.name)).toEqual(["S"]);
      await expect(manager.streams.info("T")).rejects.toThrow("stream not found");
    },
  );

  test.skipIf(!hasReference)(
    "a client of Midge uses the streams of a nats-server cluster",
    async () => {
      const storing = { command: referenceCommand, config: "jetstream { store_dir: data }" };
      await using mesh = await ServerMesh.start([{}, storing, storing]);
      await using client = await connect({ port: mesh.at(0).port, ignoreClusterUpdates: true });
      const manager = await waitUntil(
        "a leader",
        () => jetstreamManager(client, { timeout: 1000 }).catch(() => null),
        20_000,
      );
      const add = { name: "S", subjects: ["s.*"], num_replicas: 2 };
      await waitUntil("a stream", () => manager.streams.add(add).catch(() => null), 10_000);
      await waitUntil("an answer", () =>
        jetstream(client)
          .publish("s.one", "first")
          .catch(() => null),
      );
      expect((await manager.streams.info("S")).state.messages).toBe(1);
    },
  );
});
