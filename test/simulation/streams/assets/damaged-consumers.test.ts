// Tests how an operator brings back a stream that a damaged consumer keeps offline, and what a
// consumer counts after a message is lost to damage.

import { describe, expect, test } from "bun:test";
import { utf8Bytes } from "../../../../src/base/text.ts";
import type { Received } from "../../host/simulated-client.ts";
import { healthOf } from "../support/server-health.ts";
import { createStream, filesOf, overwrite, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket } from "../support/watcher.ts";

async function api(cluster: StreamCluster, subject: string, body = ""): Promise<string> {
  return (await cluster.client(0).request(`$JS.API.${subject}`, body))?.body ?? "no reply";
}

async function createConsumer(cluster: StreamCluster, name: string): Promise<string> {
  const config = { durable_name: name, ack_policy: "explicit", filter_subject: `k.${name}` };
  const request = { stream_name: "S", config };
  return await cluster.ask(0, `$JS.API.CONSUMER.CREATE.S.${name}`, request, succeeded);
}

/** Creates the consumers, each with two messages of its own. Returns the stream's server. */
async function prepare(
  cluster: StreamCluster,
  retention: string,
  names: readonly string[],
): Promise<number> {
  const host = await createBucket(cluster, { retention });
  cluster.administrator(host);
  for (const name of names) {
    await createConsumer(cluster, name);
    await cluster.ask(0, `k.${name}`, "first", succeeded);
    await cluster.ask(0, `k.${name}`, "second", succeeded);
  }
  return host;
}

async function restartWithEmptied(
  cluster: StreamCluster,
  host: number,
  names: readonly string[],
): Promise<void> {
  await cluster.stop(host);
  const paths = [...filesOf(cluster, host, /\/S\/consumers\/\w+\/meta$/).keys()];
  for (const path of paths.filter((one) => names.includes(one.split("/").at(-2) ?? ""))) {
    overwrite(cluster, host, path, new Uint8Array(0));
  }
  cluster.start(host);
  await cluster.pause(5000);
}

describe.each([
  ["a standalone server", (): StreamCluster => StreamCluster.standalone(1)],
  ["a cluster", (): StreamCluster => new StreamCluster(1)],
])("on %s", (_name, begin) => {
  test.each([
    ["workqueue", ["a", "b"]],
    ["workqueue", ["a", "b", "intact"]],
    ["interest", ["a", "b"]],
    ["interest", ["a", "b", "intact"]],
  ])(
    "a stream with %s retention and the consumers %j returns when a and b are deleted",
    (retention, names) => {
      const cluster = begin();
      return cluster.play(async () => {
        const host = await prepare(cluster, retention, names);
        await restartWithEmptied(cluster, host, ["a", "b"]);
        expect(await api(cluster, "CONSUMER.DELETE.S.intact")).toContain("stream is offline");
        expect(await api(cluster, "CONSUMER.DELETE.S.b")).toContain('"success":true');
        expect(await api(cluster, "STREAM.INFO.S")).toContain('consumer \\"a\\"');
        expect(await api(cluster, "CONSUMER.DELETE.S.a")).toContain('"success":true');
        await cluster.pause(1000);
        expect(await healthOf(cluster, host)).toBe("ok");
        expect(await api(cluster, "STREAM.INFO.S")).toContain(`"messages":${2 * names.length},`);
        expect(await createConsumer(cluster, "b")).toContain('"num_pending":2');
        expect(await createConsumer(cluster, "a")).toContain('"num_pending":2');
        for (const name of names) {
          const jobs: Received[] = [];
          const next = `$JS.API.CONSUMER.MSG.NEXT.S.${name}`;
          await cluster.client(0).pull(next, "1", (job) => jobs.push(job) > 0);
          expect(jobs).toMatchObject([{ body: "first" }]);
          await cluster.client(0).request(jobs[0]?.reply ?? "", "+ACK");
        }
        await cluster.ask(0, "k.a", "third", succeeded);
        expect(await api(cluster, "STREAM.INFO.S")).toContain(`"messages":${names.length + 1},`);
        await restartWithEmptied(cluster, host, []);
        expect(await api(cluster, "CONSUMER.INFO.S.a")).toContain('"num_pending":2');
      });
    },
  );

  test.each(["c", "newer"])(
    "a consumer %p from a newer release keeps its stream offline",
    (name) => {
      const cluster = begin();
      return cluster.play(async () => {
        // Consumers are recovered in the order of their names, so both orders occur.
        const host = await prepare(cluster, "workqueue", ["damaged", name]);
        const config = { durable_name: name, metadata: { "_nats.req.level": "99" } };
        const description = JSON.stringify({ name, created: "2026-01-01T00:00:00Z", config });
        await new Promise((resolve) =>
          cluster
            .server(host)
            ?.jetStream.engine?.stores.describeConsumer(
              { account: "$G", stream: "S" },
              name,
              utf8Bytes(description),
              resolve,
            ),
        );
        await restartWithEmptied(cluster, host, ["damaged"]);
        expect(await api(cluster, "CONSUMER.DELETE.S.damaged")).toContain('"success":true');
        for (const subject of [`CONSUMER.DELETE.S.${name}`, "STREAM.INFO.S"]) {
          expect(await api(cluster, subject)).toContain(`unsupported consumer \\"${name}\\"`);
        }
      });
    },
  );
});

test("a consumer stops counting a damaged message that is found after its start", async () => {
  const cluster = StreamCluster.standalone(1);
  await cluster.play(async () => {
    await createStream(cluster, "S", { subjects: ["k.*"] });
    await createConsumer(cluster, "a");
    for (const body of ["first", "doomed", "third"]) {
      await cluster.ask(0, "k.a", body, succeeded);
    }
    await cluster.ask(0, "k.b", "x".repeat(100_000), succeeded);
    await cluster.stop(0);
    for (const [path, bytes] of filesOf(cluster, 0, /messages\/\d+\.log$/)) {
      overwrite(cluster, 0, path, bytes.with(Buffer.from(bytes).indexOf("doomed"), 0));
    }
    cluster.start(0);
    await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
    expect(await api(cluster, "STREAM.MSG.GET.S", '{"seq":2}')).toContain('"error"');
    expect(JSON.parse(await api(cluster, "CONSUMER.INFO.S.a")).num_pending).toBe(2);
  });
});
