// Causes a partial failure in a cluster of complete servers, and checks that the clients of all
// servers are served while it lasts.

import { spyOn } from "bun:test";
import { LeadershipTransfer } from "../../../../src/jetstream/control/hosting/leadership-transfer.ts";
import type { Server } from "../../../../src/server/server.ts";
import type { ConfiguredServers } from "../../cluster/configured-servers.ts";
import { ip } from "../../cluster/configured-servers.ts";
import {
  checkMajority,
  drawPartialFailure,
  type PartialFailure,
} from "../../host/partial-failure.ts";
import type { SimulatedClient } from "../../host/simulated-client.ts";
import type { Simulation } from "../../host/simulation.ts";
import { sequenceOf, success } from "./workload.ts";

const witness = "WITNESS";
const maxTries = 60;
const retryMillis = 250;
/** An API request takes several commits. */
const apiMillis = 1000;
const apiRoundTrips = 8;

export interface WitnessedCluster {
  readonly simulation: Simulation;
  server(at: number): Server | null;
  client(at: number): SimulatedClient;
}

export interface LastingFailure {
  /** The servers whose clients must be served. The first is in a cluster of at least three. */
  readonly servers: readonly number[];
  readonly victim: number;
  /** The servers that a partition may cut the victim from, if not all of them have another path. */
  readonly cuttable?: readonly number[];
  /** The clients' account, if it is not the global one. */
  readonly account?: string;
  readonly onFailure: (failure: PartialFailure) => void;
}

/**
 * The victim first leads a new stream, if it has a replica. Returns the failure, which the caller
 * must repair.
 */
export async function failLastingly(
  cluster: WitnessedCluster,
  { servers, victim, cuttable = servers, account = "$G", onFailure }: LastingFailure,
): Promise<PartialFailure> {
  const { simulation } = cluster;
  const pause = (millis: number): Promise<void> =>
    new Promise((resolve) => simulation.time.after(millis, resolve));
  const roundTripMillis = simulation.network.maxRoundTripMillis(servers.map(ip));
  const api = async (at: number, action: string, body: object | null): Promise<string> => {
    const subject = `$JS.API.STREAM.${action}.${witness}`;
    const millis = apiMillis + apiRoundTrips * roundTripMillis;
    const text = body === null ? "" : JSON.stringify(body);
    return (await cluster.client(at).request(subject, text, "", millis))?.body ?? "no response";
  };
  const [first = 0] = servers;
  const clusterOf = (at: number): string | undefined => cluster.server(at)?.clusterName.text;
  // The stream uses every disk of the cluster, because an idle disk is not rated.
  const replicas = servers.filter((at) => clusterOf(at) === clusterOf(first)).length;
  const config = { name: witness, num_replicas: replicas };
  for (let tries = 0, reply = ""; !reply.includes('"created"'); tries++) {
    if (tries === maxTries) {
      throw new Error(`${witness} cannot be created: ${reply}`);
    }
    await pause(retryMillis);
    reply = await api(first, "CREATE", config);
    // A server that was evacuated takes no replica.
    config.num_replicas = reply.includes("no suitable peers") ? 3 : config.num_replicas;
  }
  await pause(2 * retryMillis);
  await api(first, "LEADER.STEPDOWN", { placement: { preferred: cluster.server(victim)?.name } });
  await pause(2 * retryMillis);

  const other = simulation.random.pick(cuttable.filter((at) => at !== victim));
  const failure = drawPartialFailure(simulation, ip(victim), ip(other));
  onFailure(failure);
  const write = (): (() => readonly string[]) => {
    if (clusterOf(victim) !== clusterOf(first)) {
      // Only the meta group writes to that server's disk.
      void api(first, "UPDATE", { ...config, description: `${simulation.time.monotonicMillis()}` });
    }
    return publishThrough(cluster, servers);
  };
  const terms = (): string => servers.map((at) => termsAt(cluster.server(at), account)).join("; ");
  using balancing = spyOn(LeadershipTransfer.prototype, "beginBalancing");
  const balancerMoves = (): number => balancing.mock.results.filter(({ value }) => value).length;
  for (const millis of checkMajority({ write, terms, balancerMoves, roundTripMillis })) {
    await pause(millis);
  }
  const through = simulation.random.pick(
    servers.filter((at) => cluster.server(at)?.jetStream.engine),
  );
  const response = await api(through, "DELETE", null);
  if (!response.includes('"success"')) {
    throw new Error(`the meta leader does not serve the client of ${through}: ${response}`);
  }
  return failure;
}

/** For servers whose caller advances the time. The clients log in as `user`. */
export function witnessed(servers: ConfiguredServers, user?: string): WitnessedCluster {
  const clients: SimulatedClient[] = [];
  return {
    simulation: servers.simulation,
    server: (at) => servers.at(at),
    client: (at) => {
      clients[at] ??= servers.client(at, user);
      return clients[at];
    },
  };
}

function publishThrough(
  cluster: WitnessedCluster,
  servers: readonly number[],
): () => readonly string[] {
  const waiting = new Set(servers);
  for (const at of servers) {
    void cluster
      .client(at)
      .request(witness)
      .then((reply) => success(reply) !== null && sequenceOf(reply) > 0 && waiting.delete(at));
  }
  return () => [...waiting].map((at) => `the client of ${at}`);
}

function termsAt(server: Server | null, account: string): string {
  const status = server?.jetStream.engine?.cluster;
  const groups = [server?.accounts.system?.name ?? "", account].map((name) => status?.groups(name));
  return (
    JSON.stringify(groups)
      .match(/(?<="term":)\d+/g)
      ?.join() ?? ""
  );
}
