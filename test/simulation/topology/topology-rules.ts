// States where a topology is allowed to differ from a single server. These are the rules under
// "Imports and mappings" in docs/leaf-nodes.md; everywhere else the oracle decides.

import { secretKey } from "./topology-config.ts";
import { type Site, serversOf, type Topic } from "./topology-plan.ts";

export interface Endpoint {
  readonly site: Site;
  readonly account: string;
}

/**
 * `unmapped`: no site on the way has the mapping, so the subscriber sees the original subject,
 * unlike on the oracle.
 */
export type Reach = "as-oracle" | "blocked" | "unmapped";

/** The links that a message of the topic may cross, each named by its lower site. */
export function linksCrossed(topic: Topic, from: Endpoint, to: Endpoint): readonly Site[] {
  const [top = from.site] = topic.sites;
  return from.account === to.account
    ? linksBetween(from.site, to.site)
    : [...linksBetween(from.site, top), ...linksBetween(top, to.site)];
}

export function reachOf(topic: Topic, key: string, from: Endpoint, to: Endpoint): Reach {
  const [top = from.site] = topic.sites;
  const isImported = from.account !== to.account;
  const crossed = linksCrossed(topic, from, to);
  if (key === secretKey && topic.deniedAt !== null && crossed.includes(topic.deniedAt)) {
    return "blocked";
  }
  // A leaf node's import does not connect two accounts of its hub.
  if (isImported && ![from, to].some(({ site }) => lineage(site).includes(top))) {
    return "blocked";
  }
  const visited = [from.site, ...crossed.flatMap((site) => [site, site.parent])];
  const isMapping = topic.kind === "mapping" && topic.naming !== null;
  return isMapping && !topic.sites.some((site) => visited.includes(site))
    ? "unmapped"
    : "as-oracle";
}

/**
 * The servers that a message between two servers may pass through: none within a cluster, and
 * otherwise any of the sites on its way.
 */
export function relaysBetween(sites: readonly Site[], from: number, to: number): readonly number[] {
  const ends = sites.filter((site) => serversOf(site).some((at) => at === from || at === to));
  const [one, other] = ends;
  if (one === undefined || other === undefined) {
    const there = one?.clusters.find((servers) => servers.includes(to)) ?? [];
    return there.includes(from) ? [] : there;
  }
  return linksBetween(one, other)
    .flatMap((site) => [site, site.parent ?? site])
    .flatMap(serversOf);
}

/** The site and its ancestors. */
function lineage(site: Site | null): readonly Site[] {
  return site === null ? [] : [site, ...lineage(site.parent)];
}

/** The links on the way from one site to another, each named by its lower site. */
function linksBetween(one: Site, other: Site): readonly Site[] {
  const [above, otherAbove] = [lineage(one), lineage(other)];
  return [...above, ...otherAbove].filter(
    (site) => above.includes(site) !== otherAbove.includes(site),
  );
}
