// Splits traffic and error counters between clients and links to other servers, for monitoring endpoints and statistics.

import type { MessageCount } from "../broker/connection/connection-record.ts";
import type { LinkCounts } from "../broker/connection/link-share.ts";
import type { TrafficStats } from "./server-stats.ts";

/** The clients' count is the total minus the counts of the links. */
export function countsByKind(total: number, links: LinkCounts | undefined): object {
  const { route = 0, gateway = 0, leafnode = 0 } = links ?? {};
  const clients = total - route - gateway - leafnode;
  return { clients, routes: route, gateways: gateway, leafs: leafnode };
}

export function clientTraffic(traffic: TrafficStats): Pick<TrafficStats, "received" | "sent"> {
  const ofClients = (way: "received" | "sent"): MessageCount => ({
    messages: traffic[way].messages - (traffic.ofLinks?.[way].messages ?? 0),
    bytes: traffic[way].bytes - (traffic.ofLinks?.[way].bytes ?? 0),
  });
  return { received: ofClients("received"), sent: ofClients("sent") };
}
