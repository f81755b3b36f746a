// Tests against a real server. It listens on a free port, so test files can run in parallel.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";

const server = await startServer({ definitions: { buckets: [{ name: "carts" }] } });
const client = await connect({ servers: server.url });
const carts = await new Kvm(client).open("carts");

describe("carts", () => {
  after(async () => {
    await client.close();
    await server.stop();
  });

  test("a cart can be read back", async () => {
    await carts.put("ada", "tea");
    assert.equal((await carts.get("ada")).string(), "tea");
  });

  test("an outdated update is rejected", async () => {
    const revision = await carts.put("bob", "tea");
    await carts.update("bob", "tea, milk", revision);
    await assert.rejects(carts.update("bob", "coffee", revision), /wrong last sequence/);
  });
});
