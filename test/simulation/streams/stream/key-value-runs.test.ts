// Checks that key-value puts and gets that arrive together have the results of single requests.

import { expect, test } from "bun:test";
import { Dice } from "../../../fuzz/delivery-dice.ts";
import { seeds } from "../../../support/seeds.ts";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { createBucket, success } from "../support/watcher.ts";

const get = "$JS.API.DIRECT.GET.S";
const storedKeys = ["k.a", "k.a*", "k.größe", "k.1", "k.2", "k.3", "k.12", "k.123"] as const;
const keys = [...storedKeys, "k.missing"] as const;

async function playRounds(cluster: StreamCluster, leader: number, dice: Dice): Promise<void> {
  const client = cluster.client(leader);
  const replies: Received[] = [];
  using _inbox = client.subscribe("reply.*", (reply) => replies.push(reply));
  const getAll = async (wanted: readonly string[]): Promise<readonly Received[]> => {
    client.inOneWrite(() => {
      for (const [at, key] of wanted.entries()) {
        client.publish(`${get}.${key}`, "", `reply.${at}`);
      }
    });
    await cluster.pause(500);
    return replies.splice(0);
  };
  const values = new Map<string, string>();
  for (let round = 0; round < 3; round++) {
    client.inOneWrite(() => {
      for (let put = 0; put < 30; put++) {
        const key = dice.pick(storedKeys);
        const value = `${round}.${put}`.padEnd(dice.pick([0, 0, 300, 9000]), "x");
        values.set(key, value);
        client.publish(key, value, "", put % 7 === 0 ? `NATS/1.0\r\nPut: ${put}\r\n\r\n` : "");
      }
    });
    await cluster.pause(500);
    const alone = new Map<string, Received | undefined>();
    for (const key of keys) {
      alone.set(key, (await getAll([key]))[0]);
      expect(alone.get(key)?.body).toBe(values.get(key) ?? "");
    }
    const wanted = dice.many(200, 200, () => dice.pick(keys));
    expect<unknown>(await getAll(wanted)).toEqual(
      wanted.map((key, at) => ({ ...alone.get(key), subject: `reply.${at}` })),
    );
    const { state } = JSON.parse(await cluster.ask(leader, "$JS.API.STREAM.INFO.S", "", success));
    expect(state.messages).toBe(values.size);
    expect([...alone.values()].map((reply) => reply?.headers).join()).toContain(
      `Nats-Sequence: ${state.first_seq}\r\nNats-Time-Stamp: ${state.first_ts}\r\n`,
    );
  }
}

test.each([
  ["file", 1],
  ["memory", 1],
  ["file", 3],
])("runs equal single requests in a %s bucket with %d replicas", async (storage, replicas) => {
  for (const seed of seeds(2)) {
    const cluster = replicas === 1 ? StreamCluster.standalone(seed) : new StreamCluster(seed);
    const config = { storage, num_replicas: replicas, max_msgs_per_subject: 1, allow_direct: true };
    await cluster.play(async () =>
      playRounds(cluster, await createBucket(cluster, config), new Dice(seed)),
    );
  }
});
