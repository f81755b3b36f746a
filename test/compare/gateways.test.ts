// Tests superclusters of two and three clusters in every mix of Midge and nats-server. Whichever
// server dials, messages must reach the clusters with interest, and clients must behave the same
// wherever they are connected.

import { describe, expect, test } from "bun:test";
import { connect, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { HeldPorts } from "../support/held-ports.ts";
import { untilLinked } from "../support/leafnode-pair.ts";
import { serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

/**
 * One word per cluster and one letter per server: m is Midge and r is nats-server. The others dial
 * the first.
 */
const mixes: readonly string[] = hasReference
  ? ["m r", "r m", "mm rr", "rr mm", "m r r", "r m m", "mr r m"]
  : ["m m", "mm m m"];
const messages = 40;
const names = ["east", "west", "south"];

class ReplicaMessage implements AsyncDisposable {
  readonly all: Supercluster;
  /** The clients of each cluster. */
  readonly clients: readonly (readonly NatsConnection[])[];

  private constructor(all: Supercluster, clients: readonly (readonly NatsConnection[])[]) {
    this.all = all;
    this.clients = clients;
  }

  static async start(mix: string): Promise<ReplicaMessage> {
    const regions = mix.split(" ").map((letters, index) => ({
      name: names[index] ?? "",
      commands: Array.from(letters, (letter) =>
        letter === "m" ? serverCommand() : referenceCommand,
      ),
    }));
    const all = await Supercluster.start(regions);
    const clients = [...all.regions.values()].map((servers) =>
      Promise.all(servers.map(({ port }) => connect({ port, ignoreClusterUpdates: true }))),
    );
    return new ReplicaMessage(all, await Promise.all(clients));
  }

  get everybody(): readonly NatsConnection[] {
    return this.clients.flat();
  }

  /** Waits until all subscription interest has propagated to every server. */
  async known(): Promise<void> {
    for (const to of this.everybody) {
      for (const from of this.everybody.filter((client) => client !== to)) {
        await untilLinked(from, to);
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.everybody.map((client) => client.close()));
    await this.all[Symbol.asyncDispose]();
  }
}

function listen(client: NatsConnection, subject: string, queue?: string): string[] {
  const heard: string[] = [];
  const callback = (_error: Error | null, message: Msg): void => {
    heard.push(message.string());
    message.respond(`re ${message.string()}`);
  };
  client.subscribe(subject, { callback, ...(queue === undefined ? {} : { queue }) });
  return heard;
}

describe(`a supercluster behaves like one server${skipNote}`, () => {
  test.each(mixes)(
    "%s",
    async (mix) => {
      await using talk = await ReplicaMessage.start(mix);
      const { everybody, clients } = talk;
      const news = everybody.map((client) => listen(client, "news.*"));
      const crews = clients.map((ofCluster) =>
        ofCluster.map((client) => listen(client, "work", "crew")),
      );
      const far = listen(everybody.at(-1) as NatsConnection, "far", "crew");
      await talk.known();
      await passesPublishes(everybody, news);
      await staysNear(talk, crews);
      const answer = await everybody[0]?.request("far", "hello", { timeout: 2000 });
      expect([answer?.string(), far]).toEqual(["re hello", ["hello"]]);
      await expect(everybody[0]?.request("nobody", "", { timeout: 2000 })).rejects.toThrow(
        "no responders",
      );
    },
    60_000,
  );
});

/** Checks that messages pass between every pair of servers, once and in order. */
async function passesPublishes(
  everybody: readonly NatsConnection[],
  news: readonly string[][],
): Promise<void> {
  for (const [index, client] of everybody.entries()) {
    const sent = Array.from({ length: messages }, (_, count) => `${index}-${count}`);
    for (const text of sent) {
      client.publish(`news.${index}`, text);
    }
    for (const heard of news) {
      await waitUntil(`all of ${index}`, () => heard.length >= messages);
      expect(heard.splice(0)).toEqual(sent);
    }
  }
}

/**
 * Checks that one queue member receives the message: in the publisher's cluster, or in another if
 * none is left there.
 */
async function staysNear(
  talk: ReplicaMessage,
  crews: readonly (readonly string[][])[],
): Promise<void> {
  for (const [index, ofCluster] of talk.clients.entries()) {
    const sent = Array.from({ length: messages }, (_, count) => `${index}-${count}`);
    for (const text of sent) {
      ofCluster[0]?.publish("work", text);
    }
    const near = (): string[] => crews[index]?.flat() ?? [];
    await waitUntil("the work", () => near().length >= messages);
    expect(near().sort()).toEqual(sent.sort());
    expect(crews.flat(2)).toHaveLength(messages);
    for (const heard of crews.flat()) {
      heard.length = 0;
    }
  }
}

test.skipIf(!hasReference)(
  `a second cluster with its own streams causes a warning${skipNote}`,
  async () => {
    const config = 'jetstream { store_dir: "js" }';
    // nats-server starts clustered JetStream only if it has routes.
    using held = new HeldPorts();
    const routed = `cluster { name: west, listen: "127.0.0.1:-1", routes: ["nats://127.0.0.1:${held.takeClosing()}"] }`;
    await using all = await Supercluster.start([
      { name: "east", commands: [serverCommand()], config },
      { name: "west", commands: [referenceCommand], config: `${config}\n${routed}` },
    ]);
    const warning = 'JetStream is enabled on this server and on "west0" in cluster "west"';
    await waitUntil("the warning", () => all.at("east").log().includes(warning), 20_000);
  },
);
