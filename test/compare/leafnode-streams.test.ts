// Tests two JetStream domains joined by a leaf node link, in every mix of Midge and nats-server.
// Streams are addressed by domain, mirrored, and complete after an outage of the link.

import { describe, expect, test } from "bun:test";
import { type JetStreamManager, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { type LeafnodePair, startLeafnodePair } from "../support/leafnode-pair.ts";
import { startSharedDomain } from "../support/shared-domain.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, skipNote } from "./both-servers.ts";
import { mixes } from "./leafnode-mixes.ts";

async function untilHas(manager: JetStreamManager, stream: string, count: number): Promise<void> {
  await waitUntil(
    `${count} messages in ${stream}`,
    async () => (await manager.streams.info(stream)).state.messages === count,
    20_000,
  );
}

function startPair(mix: object): Promise<LeafnodePair> {
  return startLeafnodePair({
    ...mix,
    hubConfig: 'jetstream { store_dir: "js", domain: hub }',
    leafConfig: 'jetstream { store_dir: "js", domain: leaf }',
    // The hub advertises its own address, which would bypass the connection that the test cuts.
    remote: "ignore_discovered_servers: true",
  });
}

describe.skipIf(!hasReference)(`streams across a leaf node's link${skipNote}`, () => {
  describe.each(mixes)("%s", (_name, mix) => {
    test("are reached by their domain, and mirrored completely despite a link outage", async () => {
      await using pair = await startPair(mix);
      const { atHub, atLeaf, line } = pair;
      const hub = await jetstreamManager(atHub);
      const leaf = await jetstreamManager(atLeaf);
      await hub.streams.add({ name: "S", subjects: ["s.*"] });
      await leaf.streams.add({ name: "S", subjects: ["t.*"] });
      const fromLeaf = await jetstreamManager(atLeaf, { domain: "hub" });
      const fromHub = await jetstreamManager(atHub, { domain: "leaf" });
      expect((await fromLeaf.streams.info("S")).config.subjects).toEqual(["s.*"]);
      expect((await fromHub.streams.info("S")).config.subjects).toEqual(["t.*"]);
      const external = { api: "$JS.hub.API", deliver: "" };
      await leaf.streams.add({ name: "COPY", mirror: { name: "S", external } });
      const up = { name: "S", external: { api: "$JS.leaf.API", deliver: "" } };
      await hub.streams.add({ name: "GATHERED", sources: [up] });
      const [toHub, toLeaf] = [jetstream(atHub), jetstream(atLeaf)];
      await toHub.publish("s.1", "1");
      await toLeaf.publish("t.1", "1");
      await untilHas(leaf, "COPY", 1);
      await untilHas(hub, "GATHERED", 1);
      line.cut();
      for (let index = 0; index < 100; index++) {
        await toHub.publish("s.2", String(index));
        await toLeaf.publish("t.2", String(index));
      }
      line.repair();
      await untilHas(leaf, "COPY", 101);
      await untilHas(hub, "GATHERED", 101);
    }, 60_000);

    test.each(["hub", "leaf"] as const)(
      "in a shared domain are usable when only the %s has JetStream",
      async (side) => {
        await using shared = await startSharedDomain(mix, side);
        const { fromFar, fromNear } = shared;
        await fromFar.streams.add({ name: "S", subjects: ["s.*"] });
        expect(await fromNear.streams.names().next()).toEqual(["S"]);
        expect((await fromFar.streams.info("S")).config.subjects).toEqual(["s.*"]);
      },
    );

    test("of both sides stay apart when neither names a domain", async () => {
      await using shared = await startSharedDomain(mix, "both");
      const { fromFar, fromNear } = shared;
      await fromFar.streams.add({ name: "BELOW", subjects: ["below"] });
      await fromNear.streams.add({ name: "ABOVE", subjects: ["above"] });
      expect(await fromNear.streams.names().next()).toEqual(["ABOVE"]);
      expect(await fromFar.streams.names().next()).toEqual(["BELOW"]);
    });
  });
});
