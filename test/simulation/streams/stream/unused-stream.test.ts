// A stream that has never had a message reports first_seq 0, and 1 once it has been purged.

import { expect, test } from "bun:test";
import { StreamCluster } from "../support/stream-cluster.ts";

interface Reply {
  readonly state?: { readonly first_seq: number };
}

test("an unused stream keeps its first_seq over restarts and changes of its replica count", async () => {
  const cluster = new StreamCluster(31, [0, 1, 2], { maxStore: 10_000_000 });
  const request = (subject: string, body: object | "" = ""): Promise<Reply> =>
    cluster.ask(0, `$JS.API.STREAM.${subject}`, body, (reply): Reply | null =>
      reply.body.includes('"error"') ? null : JSON.parse(reply.body),
    );
  const expectKept = async (): Promise<void> => {
    expect((await request("INFO.PURGED")).state?.first_seq).toBe(1);
    expect((await request("INFO.NEW")).state?.first_seq).toBe(0);
  };
  const configure = async (verb: string, replicas: number): Promise<void> => {
    for (const name of ["PURGED", "NEW"]) {
      await request(`${verb}.${name}`, { name, num_replicas: replicas });
    }
    await cluster.pause(2000);
  };
  const restart = async (stop: (at: number) => unknown): Promise<void> => {
    await Promise.all([0, 1, 2].map(stop));
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await expectKept();
  };
  await cluster.play(async () => {
    await configure("CREATE", 1);
    await request("PURGE.PURGED");
    await restart((at) => cluster.kill(at));
    await restart((at) => cluster.stop(at));
    await restart((at) => cluster.stop(at));
    await configure("UPDATE", 3);
    await expectKept();
    // The other replicas were filled from a snapshot.
    await request("LEADER.STEPDOWN.PURGED");
    await request("LEADER.STEPDOWN.NEW");
    await expectKept();
    await restart((at) => cluster.stop(at));
    await configure("UPDATE", 1);
    await expectKept();
  });
}, 120_000);
