// Tests the streams of a JWT account whose clients connect to only one server of a cluster. The
// other servers must host replicas, lead and respond although no client of the account has
// connected to them, also after a restart.

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

const add = { name: "S", subjects: ["s.*"], num_replicas: 3 };

/** Creates the stream if it does not exist, waits for all its replicas, and stores a message. */
async function storeAt(client: NatsConnection): Promise<number> {
  const manager = await waitUntil("an answer", () => jetstreamManager(client).catch(() => null));
  await waitUntil("the stream", () => manager.streams.add(add).catch(() => null), 20_000);
  const isCurrent = async (): Promise<boolean> => {
    const { cluster } = await manager.streams.info("S");
    return (cluster?.replicas ?? []).filter(({ current }) => current).length === 2;
  };
  await waitUntil("all replicas", () => isCurrent().catch(() => false), 20_000);
  const { seq } = await jetstream(client).publish("s.a", "kept");
  return seq;
}

test("all servers can host streams of an account that only one of them has loaded", async () => {
  const directory = mkdtempSync(join(tmpdir(), "midge-test-"));
  const operator = new TestOperator();
  const account = operator.account("APP");
  const token = account.token({ limits: { disk_storage: -1, mem_storage: -1 } });
  const accounts = operator.config({ [account.id]: token });
  const authenticator = credsAuthenticator(account.credentials());
  const members = [0, 1, 2].map((at) => ({
    config: `jetstream { store_dir: "${directory}/${at}" }\n${accounts}`,
  }));
  try {
    for (const [round, at] of [1, 2].entries()) {
      await using mesh = await ServerMesh.start(members);
      const { port } = mesh.at(at);
      const client = await connect({ port, authenticator, ignoreClusterUpdates: true });
      expect(await storeAt(client)).toBe(round + 1);
      await client.close();
    }
  } finally {
    rmSync(directory, { recursive: true });
  }
}, 90_000);
