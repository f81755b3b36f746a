// Tests on whole servers, with their real stores and storage limits, that publishes give the same
// replies and the same stream whether a client waits after each one or sends them in bursts.

import { expect, spyOn, test } from "bun:test";
import { emptyAccount, unlimitedJetStream } from "../../../../src/config/options/options.ts";
import { goJson } from "../../../../src/formats/go-json.ts";
import { AccountResources } from "../../../../src/jetstream/resources.ts";
import { streamConfigJson } from "../../../../src/jetstream/stream/config/stream-config-json.ts";
import {
  type RandomPublish,
  randomChunks,
  randomConfig,
  randomPublishes,
} from "../../../support/jetstream/random-publishes.ts";
import { seeds } from "../../../support/seeds.ts";
import { plainConfig } from "../../../unit/jetstream/stream/stream-rig.ts";
import type { Received } from "../../host/simulated-client.ts";
import { SimulatedRandom } from "../../host/simulated-random.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

function frameOf({ subject, body, headers, reply }: RandomPublish): string {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  const block = lines.length === 0 ? "" : `NATS/1.0\r\n${lines.join("")}\r\n`;
  return `HPUB ${subject} ${reply} ${block.length} ${block.length + body.length}\r\n${block}${body}\r\n`;
}

/** Publishes the chunks to a new stream, and returns the replies and the stream's state. */
async function outcomeOf(
  config: object,
  maxBytes: number,
  chunks: readonly (readonly RandomPublish[])[],
): Promise<unknown> {
  const cluster = new StreamCluster(7, []);
  const user = { name: "u", password: "u", nkey: null, permissions: null };
  const account = {
    ...emptyAccount("A"),
    jetStream: { ...unlimitedJetStream, maxStore: maxBytes, maxMemory: maxBytes },
    users: [{ ...user, allowedConnectionTypes: [] }],
  };
  const replies: string[] = [];
  let state: unknown;
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, { accounts: [...cluster.options(at).accounts, account] });
    }
    const client = cluster.user(0, "u");
    await cluster.ask(client, "$JS.API.STREAM.CREATE.S", config, success);
    client.subscribe("inbox.>", ({ subject, body }) => replies.push(`${subject} ${body}`));
    await cluster.pause(200);
    for (const chunk of chunks) {
      client.write(chunk.map(frameOf).join(""));
      await cluster.pause(60);
    }
    await cluster.pause(200);
    const request = { deleted_details: true, subjects_filter: ">" };
    const info = await cluster.ask(client, "$JS.API.STREAM.INFO.S", request, success);
    state = { ...JSON.parse(info).state, first_ts: "", last_ts: "" };
  });
  return { replies: replies.sort(), state };
}

test.each(seeds(6))("bursts give what single publishes give: seed %i", async (seed) => {
  // After a stream has shrunk, the other servers' late reports reserve its space for a moment, so
  // the outcome would depend on time.
  using _ = spyOn(AccountResources.prototype, "setElsewhere").mockReturnValue();
  const random = new SimulatedRandom(seed);
  const replicas = seed % 3 === 0 ? 1 : 3;
  const config = { ...plainConfig, ...randomConfig(random), replicas };
  const request = JSON.parse(goJson(streamConfigJson(config)));
  const maxBytes = replicas * (Math.max(config.maxBytes, 300) + random.below(3000));
  const publishes = randomPublishes(random, 80);
  const singles = publishes.map((publish) => [publish]);
  expect(await outcomeOf(request, maxBytes, randomChunks(random, publishes))).toEqual(
    await outcomeOf(request, maxBytes, singles),
  );
});
