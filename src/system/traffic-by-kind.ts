// Splits traffic and error counters between clients and links to other servers, for monitoring endpoints and statistics.

import type { LinkCounts } from "../broker/connection/link-share.ts";
import type { TrafficStats } from "./server-stats.ts";

/** The clients' count is the total minus the counts of the links. */
export function countsByKind(total: number, links: LinkCounts | undefined): object {
  const { route = 0, gateway = 0, leafnode = 0 } = links ?? {};
  const clients = total - route - gateway - leafnode;
  return { clients, routes: route, gateways: gateway, leafs: leafnode };
}

export function clientTraffic({
  received,
  sent,
  ofLinks,
}: TrafficStats): Pick<TrafficStats, "received" | "sent"> {
  return ofLinks === undefined
    ? { received, sent }
    : {
        received: {
          messages: received.messages - ofLinks.received.messages,
          bytes: received.bytes - ofLinks.received.bytes,
        },
        sent: {
          messages: sent.messages - ofLinks.sent.messages,
          bytes: sent.bytes - ofLinks.sent.bytes,
        },
      };
}
