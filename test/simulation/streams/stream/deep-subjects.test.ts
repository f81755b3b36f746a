// Tests subjects and filters with so many tokens that any recursion over them would overflow the
// stack.

import { expect, test } from "bun:test";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const depth = 32_000;
const subject = `s${".a".repeat(depth)}`;
const filter = `s${".*".repeat(depth)}`;

test("a replicated stream stores, filters and purges very deep subjects, also after a restart", async () => {
  const cluster = new StreamCluster(2, []);
  const start = (): Promise<void> => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, { maxControlLine: 256 * 1024 - 128 });
    }
    return untilHealthy(cluster);
  };
  const ask = (to: string, body: object | string, text: string): Promise<string> =>
    cluster.ask(0, to, body, (one) => (one.body.includes(text) ? one.body : null));
  await cluster.play(async () => {
    await start();
    const stream = { name: "S", subjects: ["s.>"], num_replicas: 3 };
    await ask("$JS.API.STREAM.CREATE.S", stream, '"config"');
    // With few filters, the stream would compare each of them instead of using its trie.
    const filters = [filter, ...Array.from({ length: 8 }, (_, at) => `s.k${at}.*`)];
    for (const [at, one] of filters.entries()) {
      const config = { durable_name: `C${at}`, filter_subject: one };
      await ask(`$JS.API.CONSUMER.CREATE.S.C${at}`, { stream_name: "S", config }, '"config"');
    }
    await ask(subject, "x", '"seq":1}');
    await Promise.all(cluster.alive.map((at) => cluster.stop(at)));
    await start();
    await ask("$JS.API.CONSUMER.INFO.S.C0", "", '"num_pending":1');
    await ask("$JS.API.STREAM.INFO.S", { subjects_filter: filter }, `"${subject}":1`);
    await ask("$JS.API.STREAM.PURGE.S", { filter }, '"purged":1');
    expect(cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join()).not.toContain(
      "internal error",
    );
  });
});
