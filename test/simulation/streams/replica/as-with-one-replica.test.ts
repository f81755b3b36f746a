// Pipelines the same messages to an R1 and an R3 stream, which must keep the same messages under
// any limits.

import { expect, test } from "bun:test";
import { seeds } from "../../../support/seeds.ts";
import type { SimulatedRandom } from "../../host/simulated-random.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

function limitsOf(random: SimulatedRandom): object {
  const perSubject = random.pick([{}, { max_msgs_per_subject: 1 + random.below(4) }]);
  const discard = random.pick(["old", "old", "new"]);
  return {
    ...random.pick([{}, { max_msgs: 1 + random.below(60) }]),
    ...random.pick([{}, { max_bytes: 100 + random.below(3000) }]),
    ...perSubject,
    discard,
    discard_new_per_subject:
      discard === "new" && "max_msgs_per_subject" in perSubject && random.below(2) === 0,
  };
}

function headersOf(random: SimulatedRandom): string {
  return random.pick([
    `Nats-Msg-Id: ${random.below(40)}\r\n`,
    "Nats-Rollup: sub\r\n",
    "Nats-Expected-Last-Subject-Sequence: 0\r\n",
  ]);
}

async function keptBy(cluster: StreamCluster, name: string): Promise<object> {
  const request = { subjects_filter: ">", deleted_details: true };
  const { state } = await cluster.ask(0, `$JS.API.STREAM.INFO.${name}`, request, ({ body }) =>
    JSON.parse(body),
  );
  const { messages, bytes, first_seq: first, last_seq: last, deleted, subjects = {} } = state;
  return { messages, bytes, first, last, deleted, subjects: Object.values(subjects) };
}

test.each(seeds(12))("an R3 stream behaves like an R1 stream (seed %i)", async (seed) => {
  const cluster = new StreamCluster(seed);
  const { random } = cluster.simulation;
  await cluster.play(async () => {
    const limits = limitsOf(random);
    for (const [name, replicas] of [
      ["A", 1],
      ["B", 3],
    ] as const) {
      const config = {
        name,
        subjects: [`${name}.*`],
        num_replicas: replicas,
        allow_rollup_hdrs: true,
        ...limits,
      };
      await cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, config, ({ body }) =>
        body.includes('"error"') ? null : true,
      );
    }
    await cluster.pause(1000);
    const keys = 1 + random.below(30);
    const client = cluster.client(0);
    for (let round = 0; round < 12; round++) {
      const some = Array.from({ length: 1 + random.below(40) }, () => random.below(keys));
      const body = "x".repeat(random.below(40));
      const headers = headersOf(random);
      for (const name of ["A", "B"]) {
        client.publishAll(
          some.map((key) => `${name}.${key}`),
          body,
        );
        client.publish(`${name}.${some[0]}`, body, "answers", headers);
      }
      await cluster.pause(random.below(3));
    }
    await cluster.pause(2000);
    expect({ limits, ...(await keptBy(cluster, "B")) }).toEqual({
      limits,
      ...(await keptBy(cluster, "A")),
    });
  });
});
