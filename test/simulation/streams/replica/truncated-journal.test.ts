// A server whose Raft journal lost its end must not help elect a leader that lacks acknowledged
// messages, must report itself unhealthy, and must catch up.

import { expect, test } from "bun:test";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  expectMessages,
  filesOf,
  lead,
  overwrite,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { noRoutes, StreamCluster } from "../support/stream-cluster.ts";

const segments = /\.raft$/;
const journalAndWatermark = /jetstream-cluster\/journal/;
const early = ["a", "b"];
const late = ["c", "d", "e"];

/** `before` contains the journal's files as they were before the late messages. */
type Loss = (cluster: StreamCluster, at: number, before: ReadonlyMap<string, Uint8Array>) => void;

const truncateTo =
  (share: number): Loss =>
  (cluster, at) => {
    for (const [path, bytes] of filesOf(cluster, at, segments)) {
      const used = bytes.findLastIndex((byte) => byte !== 0);
      overwrite(cluster, at, path, bytes.subarray(0, Math.floor(used * share)));
    }
  };

const rollBack =
  (pattern: RegExp): Loss =>
  (cluster, at, before) => {
    for (const [path, bytes] of [...before].filter(([name]) => pattern.test(name))) {
      overwrite(cluster, at, path, bytes);
    }
  };

const losses: Record<string, Loss> = {
  "truncated within a batch": truncateTo(0.7),
  "truncated on a batch boundary": rollBack(segments),
  "rolled back together with its watermark": rollBack(journalAndWatermark),
  emptied: truncateTo(0),
  deleted: (cluster, at) =>
    cluster.machine(at).disk.removeDirectory("/data/jetstream-cluster/journal"),
};

const cases = Object.entries(losses).flatMap(([name, lose]) =>
  (["kill", "stop"] as const).map((end) => [name, end, lose] as const),
);

test.each(cases)(
  "a journal that is %s after a %s does not elect a lagging replica",
  async (_, end, lose) => {
    const cluster = new StreamCluster(71);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 3 });
      await lead(cluster, 0, "S");
      await publish(cluster, 0, "S", early);
      await untilHealthy(cluster);
      await cluster.pause(200);
      const before = filesOf(cluster, 1, journalAndWatermark);
      cluster.kill(2);
      await publish(cluster, 0, "S", late);
      await cluster.pause(200);
      cluster.kill(0);
      if (end === "stop") {
        await cluster.stop(1);
      }
      cluster.kill(1);
      lose(cluster, 1, before);
      cluster.start(1);
      cluster.start(2);
      await cluster.pause(8000);
      expect(await healthOf(cluster, 1)).not.toBe("ok");
      expect((await cluster.client(2).request("s", "too early"))?.body ?? "").not.toContain(
        '"seq":3',
      );
      cluster.start(0);
      await untilHealthy(cluster);
      for (const at of [1, 2]) {
        await expectMessages(cluster, at, "S", [...early, ...late]);
      }
    });
  },
);

test.each(Object.entries(losses))(
  "two replicas recover when one journal is %s",
  async (_, lose) => {
    const cluster = new StreamCluster(72, [0, 1], {}, ["C", "C"]);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: 2 });
      await publish(cluster, 0, "S", early);
      const before = filesOf(cluster, 1, journalAndWatermark);
      await publish(cluster, 0, "S", late);
      await cluster.pause(200);
      cluster.kill(1);
      lose(cluster, 1, before);
      cluster.start(1);
      await untilHealthy(cluster);
      await expectMessages(cluster, 1, "S", [...early, ...late]);
      await createStream(cluster, "T", { num_replicas: 2 });
    });
  },
);

test.each(Object.entries(losses))(
  "a cluster of one server continues when its journal is %s",
  async (_, lose) => {
    const cluster = new StreamCluster(73, []);
    await cluster.play(async () => {
      cluster.start(0, noRoutes);
      await createStream(cluster, "S", {});
      await publish(cluster, 0, "S", early);
      const before = filesOf(cluster, 0, journalAndWatermark);
      // Deleting a stream writes a meta snapshot, which is then ahead of the truncated log.
      await createStream(cluster, "T", {});
      await cluster.ask(0, "$JS.API.STREAM.DELETE.T", "", succeeded);
      await cluster.pause(2000);
      cluster.kill(0);
      lose(cluster, 0, before);
      cluster.start(0, noRoutes);
      await untilHealthy(cluster);
      await createStream(cluster, "U", {});
      await expectMessages(cluster, 0, "S", early);
    });
  },
);

test.each([0, 1])(
  "an idle meta leader of two commits its peer's new replica once the old one counts as dead (%i)",
  async (at) => {
    const cluster = new StreamCluster(72, [0, 1], {}, ["C", "C"]);
    await cluster.play(async () => {
      // Either server may lead. Without streams, no later entry advances the commit index.
      await untilHealthy(cluster);
      await cluster.pause(200);
      cluster.kill(at);
      cluster.machine(at).disk.removeDirectory("/data/jetstream-cluster/journal");
      cluster.start(at);
      await untilHealthy(cluster);
      await createStream(cluster, "S", { num_replicas: 2 });
      await publish(cluster, at, "S", early);
      await expectMessages(cluster, at, "S", early);
    });
  },
);
