// Backs up and restores a stream of a simulated cluster.

import type { StreamCluster } from "./stream-cluster.ts";
import { success } from "./watcher.ts";

export interface Backup {
  readonly request: object;
  readonly chunks: readonly string[];
}

export async function backUp(cluster: StreamCluster, at: number, name = "S"): Promise<Backup> {
  const client = cluster.client(at);
  const chunks: string[] = [];
  const whole = Promise.withResolvers<void>();
  using _chunks = client.subscribe("backup", ({ body, reply }) => {
    if (body === "") {
      whole.resolve();
    } else {
      chunks.push(body);
      client.publish(reply, "");
    }
  });
  const request = { deliver_subject: "backup", chunk_size: 1024 };
  const { config, state } = JSON.parse(
    await cluster.ask(at, `$JS.API.STREAM.SNAPSHOT.${name}`, request, success),
  );
  await whole.promise;
  return { request: { config, state }, chunks };
}

/** Returns the final response. */
export async function restore(
  cluster: StreamCluster,
  at: number,
  backup: Backup,
  name = "S",
): Promise<string> {
  const client = cluster.client(at);
  const answer = await cluster.ask(at, `$JS.API.STREAM.RESTORE.${name}`, backup.request, success);
  const { deliver_subject: to } = JSON.parse(answer);
  for (const chunk of backup.chunks) {
    const reply = await client.request(to, chunk);
    if (reply?.body !== "") {
      return reply?.body ?? "";
    }
  }
  return (await client.request(to, "", "", 10_000))?.body ?? "";
}
