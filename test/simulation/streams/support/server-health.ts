// Reads the /healthz result of simulated servers through the system account.

import type { StreamCluster } from "./stream-cluster.ts";

const pollMillis = 20;
const timeoutMillis = 40_000;

/** Returns "ok", or the error that /healthz reports with these query options. */
export async function healthOf(
  cluster: StreamCluster,
  at: number,
  query: object = {},
): Promise<string> {
  const body = JSON.stringify({
    ...query,
    server_name: cluster.options(at).serverName,
    exact_match: true,
  });
  const reply = await cluster.administrator(at).request("$SYS.REQ.SERVER.PING.HEALTHZ", body);
  const { data } = JSON.parse(reply?.body || "{}") as { data?: { status: string; error?: string } };
  return data?.error ?? data?.status ?? "no response";
}

/**
 * Polls closely, so that the caller continues at the first moment at which all these servers claim
 * to be healthy.
 */
export async function untilHealthy(
  cluster: StreamCluster,
  servers: readonly number[] = cluster.alive,
): Promise<void> {
  const { time } = cluster.simulation;
  const end = time.monotonicMillis() + timeoutMillis;
  for (const at of servers) {
    for (
      let health = await healthOf(cluster, at);
      health !== "ok";
      health = await healthOf(cluster, at)
    ) {
      if (time.monotonicMillis() > end) {
        throw new Error(
          `server ${at} is not healthy: ${health}\n${cluster.complaintsOf(at).join("\n")}`,
        );
      }
      await cluster.pause(pollMillis);
    }
  }
}

/**
 * The terms of the meta group and of all stream groups on this server. They change with every
 * election.
 */
export async function termsOf(cluster: StreamCluster, at: number): Promise<string> {
  const subject = `$SYS.REQ.SERVER.${cluster.server(at)?.id}.RAFTZ`;
  const terms: string[] = [];
  for (const account of ["$SYS", "$G"]) {
    const take = ({ body }: { body: string }): string | null =>
      body.match(/"term":\s*\d+/g)?.join() ?? null;
    terms.push(await cluster.ask(cluster.administrator(at), subject, { account }, take));
  }
  return terms.join();
}
