// Tests damage that startup does not detect and the leader finds on a read. It must never be
// mistaken for a deleted message.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const bodies = ["message-1", "message-2", "message-3", "message-4"];
const done = ({ body }: Received): string | null => (body.includes('"error"') ? null : body);

/**
 * The first two messages are on `s.a`. Damages this body on the first server, which is the leader,
 * or on all with `isEverywhere`.
 */
async function damage(cluster: StreamCluster, body: string, isEverywhere = false): Promise<void> {
  const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, allow_direct: true };
  await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, done);
  const config = { durable_name: "C", ack_policy: "explicit", filter_subjects: ["s.a", "s.b"] };
  await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.C", { stream_name: "S", config }, done);
  // Padding, because startup reads the first message and the data near it.
  await cluster.ask(0, "s.c", "x".repeat(100_000), done);
  for (const [at, one] of bodies.entries()) {
    await cluster.ask(0, at < 2 ? "s.a" : "s.b", one, done);
  }
  // Enough data for the idle Raft log to be trimmed, so that only the stores have the messages.
  await cluster.ask(0, "s.c", "x".repeat(20_000), done);
  await cluster.pause(15_000);
  const damaged = isEverywhere ? [0, 1, 2] : [0];
  for (const at of damaged) {
    await cluster.stop(at);
    cluster.damage(at, (path) => path.includes("messages/0"), body);
  }
  for (const at of damaged) {
    // Without the scrubber, which would find the damage first.
    cluster.start(at, { jetStream: { ...cluster.options(at).jetStream, scrubRate: 0 } });
  }
  await cluster.pause(5000);
  await cluster
    .client(0)
    .request("$JS.API.STREAM.LEADER.STEPDOWN.S", '{"placement":{"preferred":"one"}}');
  await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", (info) =>
    info.body.includes('"leader":"one"') ? true : null,
  );
}

async function take(cluster: StreamCluster, count: number): Promise<readonly string[]> {
  const taken: string[] = [];
  for (let tries = 0; tries < 60 && taken.length < count; tries++) {
    const pull = '{"batch":1,"expires":1000000000}';
    await cluster.client(0).pull("$JS.API.CONSUMER.MSG.NEXT.S.C", pull, ({ reply, body }) => {
      if (reply !== "") {
        taken.push(body);
        cluster.client(0).publish(reply, "+ACK");
      }
      return true;
    });
  }
  return taken;
}

test.each(bodies)(
  "a consumer waits for the damaged %s and delivers all messages in order",
  async (body) => {
    const cluster = new StreamCluster(41);
    await cluster.play(async () => {
      await damage(cluster, body);
      expect(await take(cluster, 4)).toEqual(bodies);
    });
  },
);

test("a consumer skips a message that no replica has", async () => {
  const cluster = new StreamCluster(42);
  await cluster.play(async () => {
    await damage(cluster, "message-2", true);
    expect(await take(cluster, 3)).toEqual(["message-1", "message-3", "message-4"]);
  });
});

test.each([
  ["STREAM.MSG.GET", { seq: 3 }],
  ["STREAM.MSG.GET", { last_by_subj: "s.a" }],
  ["STREAM.MSG.GET", { seq: 3, next_by_subj: "s.*" }],
  ["DIRECT.GET", { seq: 3 }],
  ["DIRECT.GET", { last_by_subj: "s.a" }],
  ["DIRECT.GET", { seq: 3, batch: 1 }],
])("%s %j fails temporarily for a damaged message, and then succeeds", async (request, wanted) => {
  const cluster = new StreamCluster(43);
  await cluster.play(async () => {
    await damage(cluster, "message-2");
    const found = await cluster.ask(0, `$JS.API.${request}.S`, wanted, ({ headers, body }) =>
      headers.startsWith("NATS/1.0 500") || body.includes("try again later") ? null : body,
    );
    expect(request === "DIRECT.GET" ? found : atob(JSON.parse(found).message.data)).toBe(
      "message-2",
    );
  });
});

test("a lowered limit evicts past a damaged message, and no further", async () => {
  const cluster = new StreamCluster(44);
  await cluster.play(async () => {
    await damage(cluster, "message-2");
    const info = async () => JSON.parse(await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", done));
    const { config } = await info();
    await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", { ...config, max_msgs: 2 }, done);
    await cluster.pause(5000);
    expect((await info()).state).toMatchObject({ messages: 2, first_seq: 5 });
  });
});
