// Tests that `midge apply` creates a work queue whose archive gets every job, because the workers
// are paused until the archive has connected.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createCluster, createServer } from "../../src/index.ts";
import { apply } from "../support/apply-scenario.ts";
import { exported } from "../support/definitions/accounts.ts";
import { waitUntil } from "../support/wait-until.ts";

const limitMillis = 60_000;

function fileWith(queue: object = {}, worker: object = {}, archive: object = {}) {
  return {
    streams: [
      { name: "Q", retention: "workqueue", consumers: [{ name: "w", ...worker }], ...queue },
      { name: "ARCHIVE", sources: [{ name: "Q" }], ...archive },
    ],
  } as const;
}

async function clientOf(servers: string) {
  const connection = await connect({ servers });
  const { streams, consumers } = await jetstreamManager(connection, { checkAPI: false });
  const worker = () => consumers.info("Q", "w");
  return {
    connection,
    streams,
    consumers,
    worker,
    [Symbol.asyncDispose]: () => connection.close(),
  };
}

test.each([1, 3])(
  "an interrupted apply leaves the worker paused, and the next one resumes it (R%d)",
  async (num_replicas) => {
    await using server = await (num_replicas === 1
      ? createServer({ jetStream: true })
      : createCluster());
    const url = "url" in server ? server.url : (server.urls[0] ?? "");
    await using client = await clientOf(url);
    expect(await apply(url, fileWith({ num_replicas }, {}, { num_replicas: 5 }))).toMatch(
      /consumer Q > w: it is paused until \S+, and lacks its copy ARCHIVE.*exit 1$/s,
    );
    await jetstream(client.connection).publish("Q", "job");
    // An application's own request succeeds, and does not end the pause.
    const own = { durable_name: "w", ack_policy: "explicit", deliver_policy: "all" } as const;
    expect((await client.consumers.add("Q", own)).paused).toBe(true);
    expect(await exported(url)).not.toContain("pause_until");

    const file = fileWith({ num_replicas });
    expect(await apply(url, file)).toMatch(/pause_until: \S+ -> none\n.*exit 0$/s);
    expect((await client.worker()).config.pause_until).toBeUndefined();
    const job = await (await jetstream(client.connection).consumers.get("Q", "w")).next();
    expect(await job?.ackAck()).toBe(true);
    await waitUntil(
      "the archived job",
      async () => (await client.streams.info("ARCHIVE")).state.messages === 1,
    );
    expect(await apply(url, file)).toEndWith("3 unchanged\nexit 0");
  },
  limitMillis,
);

test("a declared pause and an operator's pause stay", async () => {
  await using server = await createServer({ jetStream: true });
  await using client = await clientOf(server.url);
  const pause_until = "2100-01-01T00:00:00Z";
  expect(await apply(server.url, fileWith({}, { pause_until }))).toEndWith("exit 0");
  expect((await client.worker()).config.pause_until).toBe(pause_until);

  await client.streams.delete("ARCHIVE");
  await client.streams.delete("Q");
  expect(await apply(server.url, fileWith({}, {}, { num_replicas: 5 }))).toEndWith("exit 1");
  await client.consumers.pause("Q", "w", new Date(pause_until));
  expect(await apply(server.url, fileWith())).toEndWith("exit 0");
  expect((await client.worker()).config.pause_until).toBe(pause_until);
});

test("a user who may not resume consumers gets a warning and a running worker", async () => {
  await using server = await createServer({
    jetStream: true,
    config: `no_auth_user: u, authorization {
      users: [{ user: u, password: p, permissions { publish { deny: "$JS.API.CONSUMER.PAUSE.>" } } }]
    }`,
  });
  await using client = await clientOf(server.url);
  expect(await apply(server.url, fileWith())).toMatch(
    /warning: .*CONSUMER\.PAUSE\.Q\.w.*3 created.*exit 0$/s,
  );
  expect((await client.worker()).paused).toBeFalsy();
});
