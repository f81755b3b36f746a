// Reads this server's links from the monitoring endpoints, and computes the message rates of each.

import { useRef } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type { Gatewayz, Leafz, Routez, Traffic } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { useOnlyAccount } from "../session/session.ts";

/** "hub" means that this server is the leaf node. */
export type LinkKind = "route" | "gateway" | "leaf node" | "hub" | "no route";

export interface Link {
  readonly key: string;
  readonly kind: LinkKind;
  readonly name: string;
  /** A short detail about the link: its account or its round-trip time. */
  readonly note: string;
  /** Message counts since the link was established. */
  readonly received: number;
  readonly sent: number;
}

export interface RatedLink extends Link {
  readonly receivedRate: number;
  readonly sentRate: number;
}

const intervalMillis = 2000;

/** Returns null until all three endpoints have responded. */
export function useLinks(): readonly RatedLink[] | null {
  const routes = usePolled<Routez>("routez", intervalMillis).value;
  const leafnodes = usePolled<Leafz>(
    pathOf("leafz", { acc: useOnlyAccount() }),
    intervalMillis,
  ).value;
  const gateways = usePolled<Gatewayz>("gatewayz", intervalMillis).value;
  const links = [...routeLinks(routes), ...gatewayLinks(gateways), ...leafnodeLinks(leafnodes)];
  const rated = useRates(links);
  return routes && leafnodes && gateways && rated;
}

interface Seen {
  readonly at: number;
  readonly link: RatedLink;
}

/**
 * Computes rates between two responses that differ. A link whose counters stay unchanged for 1.5
 * polling intervals is idle.
 */
function useRates(links: readonly Link[]): readonly RatedLink[] {
  const seen = useRef<Map<string, Seen>>(new Map());
  const now = performance.now();
  const next = new Map<string, Seen>();
  for (const link of links) {
    const before = seen.current.get(link.key);
    const isSame = before?.link.received === link.received && before.link.sent === link.sent;
    if (before !== undefined && isSame && now - before.at < intervalMillis * 1.5) {
      next.set(link.key, { at: before.at, link: { ...before.link, ...link } });
      continue;
    }
    const seconds = before === undefined ? Number.POSITIVE_INFINITY : (now - before.at) / 1000;
    const since = (total: number, old = 0): number => Math.max(0, total - old) / seconds;
    const receivedRate = since(link.received, before?.link.received);
    const sentRate = since(link.sent, before?.link.sent);
    next.set(link.key, { at: now, link: { ...link, receivedRate, sentRate } });
  }
  seen.current = next;
  return Array.from(next.values(), ({ link }) => link);
}

/** Merges the pooled routes to each server into one link. */
function routeLinks(page: Routez | null): readonly Link[] {
  const links = new Map<string, Link>();
  for (const route of page?.routes ?? []) {
    const key = `route ${route.remote_name || route.remote_id}`;
    const before = links.get(key);
    links.set(key, {
      key,
      kind: "route",
      name: route.remote_name || route.remote_id,
      note: noteOf(route),
      received: (before?.received ?? 0) + route.in_msgs,
      sent: (before?.sent ?? 0) + route.out_msgs,
    });
  }
  return [...links.values()];
}

function gatewayLinks(page: Gatewayz | null): readonly Link[] {
  const outbound = Object.entries(page?.outbound_gateways ?? {});
  return outbound.map(([name, { connection }]) => ({
    key: `gateway ${name}`,
    kind: "gateway",
    name,
    note: noteOf(connection),
    received: (page?.inbound_gateways?.[name] ?? []).reduce(
      (sum, inbound) => sum + inbound.connection.in_msgs,
      0,
    ),
    sent: connection.out_msgs,
  }));
}

function leafnodeLinks(page: Leafz | null): readonly Link[] {
  return (page?.leafs ?? []).map((leafnode) => ({
    key: `leaf ${leafnode.name} ${leafnode.account} ${leafnode.ip}:${leafnode.port}`,
    kind: leafnode.is_spoke ? "hub" : "leaf node",
    name: leafnode.name,
    note: leafnode.account === "$G" ? noteOf(leafnode) : leafnode.account,
    received: leafnode.in_msgs,
    sent: leafnode.out_msgs,
  }));
}

function noteOf({ rtt = "" }: Pick<Traffic, "rtt">): string {
  return rtt.replace(/(\.\d)\d+/, "$1");
}
