// While a stream's server or leader changes, a request to create a consumer must succeed or fail
// with an error that clients retry. Any other error ends a watch of the Go client permanently.

import { expect, test } from "bun:test";
import { createStream, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const retried = [10008, 10023];

test.each([1, 3])(
  "a stream with %d replicas gives only errors that clients retry during restarts, elections and scaling",
  async (replicas) => {
    const cluster = new StreamCluster(replicas);
    await cluster.play(async () => {
      await createStream(cluster, "S", { num_replicas: replicas });
      const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
      const home = cluster.at(JSON.parse(info).cluster.leader);
      const other = (home + 1) % 3;
      const errors = new Set<number>();
      let [created, isRunning] = [0, true];
      const createAgain = async (at: number): Promise<void> => {
        for (let count = 0; isRunning; count++) {
          const config = { name: `W${at}-${count}`, deliver_subject: "w", mem_storage: true };
          const subject = `$JS.API.CONSUMER.CREATE.S.${config.name}`;
          const body = JSON.stringify({ stream_name: "S", config });
          const reply = await cluster.client(at).request(subject, body, "", 5000);
          const { error, name } = JSON.parse(reply?.body || "{}");
          errors.add(error?.err_code ?? 10008);
          created += name === undefined ? 0 : 1;
          await cluster.pause(60);
        }
      };
      const loops = [createAgain(home), createAgain(other)];
      for (const count of [4 - replicas, replicas]) {
        const scaled = { name: "S", subjects: ["s"], num_replicas: count };
        await cluster.ask(other, "$JS.API.STREAM.UPDATE.S", scaled, succeeded);
        await cluster.client(other).request("$JS.API.STREAM.LEADER.STEPDOWN.S", "");
        await cluster.pause(1000);
      }
      for (const at of [0, 1, 2]) {
        await cluster.stop(at);
        await cluster.pause(3000);
        cluster.start(at);
        await cluster.pause(2000);
      }
      isRunning = false;
      await Promise.all(loops);
      expect(created).toBeGreaterThan(20);
      expect([...errors].filter((code) => !retried.includes(code))).toEqual([]);
    });
  },
);
