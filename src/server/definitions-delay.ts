// Decides whether a member of a cluster may create the streams of its definitions yet. It may when
// they are known to be missing, because a stream that is created too early displaces the real one.

import { unreachable } from "../base/assert.ts";
import type { Engine } from "../jetstream/public/engine.ts";
import type { AwaitedServer, WantedStreams } from "../jetstream/public/status.ts";
import type { DefinitionsDelay } from "../monitor/server-view.ts";
import type { ServiceStatus } from "./service.ts";

export interface DelayDeps {
  readonly jetStream: { readonly engine: Engine | null; status(): ServiceStatus };
  readonly links: { readonly leafnodes: { readonly undecidedHubs: readonly string[] } } | null;
}

/** Returns null if nothing delays `names`, which are among the wanted streams. */
export function delayOf(
  { jetStream, links }: DelayDeps,
  wanted: WantedStreams,
  names: readonly string[],
): DefinitionsDelay | null {
  const cluster = jetStream.engine?.cluster ?? null;
  if (jetStream.status().notReady !== null) {
    return {
      problem: "waiting for the import of nats-server's streams",
      advice: "start all servers of the cluster, and check their logs for the import's progress",
    };
  }
  if (cluster?.problem() !== null) {
    return {
      problem: "waiting until this server is current with a meta leader",
      advice: "start more than half of the JetStream servers, or all of them if the cluster is new",
    };
  }
  const hubs = links?.leafnodes.undecidedHubs ?? [];
  const [server] = cluster.surveyStreams({ ...wanted, hubs }, names);
  return server === undefined ? null : serverDelay(server);
}

function serverDelay(server: AwaitedServer): DefinitionsDelay {
  const advice = "check the log of that server for disk and connection errors";
  switch (server.kind) {
    case "unanswered":
      return { problem: `waiting for server ${server.name} to list its existing streams`, advice };
    case "unreported":
      return {
        problem: `waiting for server ${server.name} to report its existing stream ${server.stream}`,
        advice,
      };
    case "rival":
      return {
        problem: `waiting to join the meta group of server ${server.name}`,
        advice: "check that every server runs with its own volume",
      };
    case "hub":
      return {
        problem: `waiting for the hub at ${server.name}, whose JetStream this cluster may extend`,
        advice:
          "connect every server of this cluster to the hub; to keep JetStream separate, set a domain or extension_hint: no_extend",
      };
    default:
      return unreachable(server);
  }
}
