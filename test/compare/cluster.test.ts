// Tests clusters of two and three servers in every mix of Midge and nats-server. Whichever server
// dials, official clients must behave the same wherever they are connected.

import { describe, expect, test } from "bun:test";
import { connect, headers, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

/** m is Midge and r is nats-server. The other servers dial the first. */
const mixes: readonly string[] = hasReference
  ? ["mr", "rm", "mmr", "mrm", "rmm", "mrr", "rmr", "rrm", "mm", "mmm"]
  : ["mm", "mmm"];
const messages = 60;

function startMix(mix: string): Promise<ServerMesh> {
  return ServerMesh.start(
    Array.from(mix, (letter) => ({ command: letter === "m" ? serverCommand() : referenceCommand })),
  );
}

class ReplicaMessage implements AsyncDisposable {
  readonly mesh: ServerMesh;
  readonly clients: readonly NatsConnection[];

  private constructor(mesh: ServerMesh, clients: readonly NatsConnection[]) {
    this.mesh = mesh;
    this.clients = clients;
  }

  static async start(mix: string): Promise<ReplicaMessage> {
    const mesh = await startMix(mix);
    const clients = mesh.servers.map(({ port }) => connect({ port, ignoreClusterUpdates: true }));
    return new ReplicaMessage(mesh, await Promise.all(clients));
  }

  at(index: number): NatsConnection {
    const client = this.clients[index];
    if (client === undefined) {
      throw new Error(`there is no client ${index}`);
    }
    return client;
  }

  /**
   * Subscribes at one server, waits until the interest has propagated, and collects the messages.
   */
  async subscribe(index: number, subject: string, queue?: string): Promise<string[]> {
    const heard: string[] = [];
    const callback = (_error: Error | null, message: Msg): void => {
      heard.push(message.string());
    };
    this.at(index).subscribe(subject, { callback, ...(queue === undefined ? {} : { queue }) });
    await this.at(index).flush();
    await this.mesh.hear(index, subject);
    return heard;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.clients.map((client) => client.close()));
    await this.mesh[Symbol.asyncDispose]();
  }
}

describe(`a cluster behaves like one server${skipNote}`, () => {
  test.each(mixes)("%s", async (mix) => {
    await using talk = await ReplicaMessage.start(mix);
    await passesPublishes(talk);
    await sharesQueueGroups(talk);
    await answersRequests(talk);
  });
});

/** Checks that messages pass between every pair of servers, once and in order. */
async function passesPublishes(talk: ReplicaMessage): Promise<void> {
  const heard = await Promise.all(talk.clients.map((_, index) => talk.subscribe(index, "news.*")));
  for (const [index, client] of talk.clients.entries()) {
    const sent = Array.from({ length: messages }, (_, count) => `${index}-${count}`);
    for (const text of sent) {
      client.publish(`news.${index}`, text);
    }
    for (const received of heard) {
      await waitUntil(`all of ${index}`, () => received.length >= messages);
      expect(received.splice(0)).toEqual(sent);
    }
  }
}

/**
 * Checks that each message reaches exactly one queue member, and that members on every server
 * receive some.
 */
async function sharesQueueGroups(talk: ReplicaMessage): Promise<void> {
  const heard: string[][] = [];
  for (const index of talk.clients.keys()) {
    heard.push(await talk.subscribe(index, "work", "crew"));
  }
  const sent: string[] = [];
  for (const [index, client] of talk.clients.entries()) {
    for (let count = 0; count < messages; count++) {
      sent.push(`${index}-${count}`);
      client.publish("work", `${index}-${count}`);
    }
  }
  await waitUntil("all work", () => heard.flat().length >= sent.length);
  await Promise.all(talk.clients.map((client) => client.flush()));
  expect(heard.flat().sort()).toEqual(sent.sort());
}

async function answersRequests(talk: ReplicaMessage): Promise<void> {
  const last = talk.clients.length - 1;
  talk.at(last).subscribe("ask", {
    callback: (_error, message) => {
      const said = headers();
      said.set("Echo", message.headers?.get("Word") ?? "none");
      message.respond(message.data, { headers: said });
    },
  });
  await talk.at(last).flush();
  await talk.mesh.hear(last, "ask");
  for (const client of talk.clients) {
    const asked = headers();
    asked.set("Word", "hello");
    const answer = await client.request("ask", "what", { headers: asked, timeout: 2000 });
    expect([answer.string(), answer.headers?.get("Echo")]).toEqual(["what", "hello"]);
    await expect(client.request("nobody", "", { timeout: 2000 })).rejects.toThrow("no responders");
  }
}
