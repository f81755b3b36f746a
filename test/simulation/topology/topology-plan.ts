// Generates a random topology from a seed: a cluster or supercluster with a tree of leaf nodes and
// leaf clusters below it, the accounts that each link carries, and topics. A topic is a family of
// subjects with at most one import or mapping.

import type { SimulatedRandom } from "../host/simulated-random.ts";

const maxServers = 8;
const maxLeafSites = 3;
const rootAccounts = ["A", "B", "C"];

/**
 * Servers with one account configuration: the root, which may be a supercluster, or one leaf node
 * or leaf cluster.
 */
export interface Site {
  readonly number: number;
  /** The indexes of the servers of each cluster. Only the root has more than one cluster. */
  readonly clusters: readonly (readonly number[])[];
  readonly parent: Site | null;
  /** The servers of the parent's cluster that this site connects to. */
  readonly hubs: readonly number[];
  /** The accounts that are linked to the parent. */
  readonly linked: readonly string[];
  /** The accounts that clients use here: the linked ones, and those that begin at this site. */
  readonly accounts: readonly string[];
}

export interface Topic {
  readonly number: number;
  readonly kind: "plain" | "stream" | "service" | "mapping";
  /** The accounts that a message passes through, starting with the publisher's. */
  readonly accounts: readonly string[];
  /**
   * The sites that define the import or mapping. They are connected, and the first is nearest to
   * the root.
   */
  readonly sites: readonly Site[];
  /** The site whose links to its parent deny this topic's secret subject, or null. */
  readonly deniedAt: Site | null;
  /**
   * How the import or mapping renames subjects; null while it is not configured. Reloads change
   * this.
   */
  naming: Naming | null;
}

export type Naming = "same" | "prefixed" | "rearranged";

export interface Plan {
  readonly sites: readonly Site[];
  readonly topics: readonly Topic[];
  readonly serverCount: number;
  /** Whether hubs advertise each other's addresses to leaf nodes. */
  readonly failsOver: boolean;
  /** Whether the root cluster has no configured name. */
  readonly hasUnnamedRoot: boolean;
  /** Whether leaf nodes dial each hub server by a host name, instead of its address. */
  readonly hasHubNames: boolean;
  /** The route settings of every cluster. */
  readonly routeOptions: string;
  /** Whether the servers of the root run JetStream for account A. */
  readonly hasJetStream: boolean;
  /** The account that pulls from a JetStream consumer of account A through an import, or null. */
  readonly puller: string | null;
}

export function serversOf(site: Site): readonly number[] {
  return site.clusters.flat();
}

/** The subject in the exporting account, or before the mapping. */
export function innerSubject({ number }: Topic, key: string): string {
  return `t${number}.${key}`;
}

/** The subject in the importing account, or after the mapping. */
export function outerSubject(
  topic: Topic,
  key: string,
  naming: Naming | null = topic.naming,
): string {
  if (naming === "rearranged") {
    return `u${topic.number}.${key}.x`;
  }
  return `${naming === "prefixed" ? "in." : ""}${innerSubject(topic, key)}`;
}

/** The subject under which subscribers in the account currently receive the topic. */
export function subjectIn(topic: Topic, account: string, key: string): string {
  const isFirst = account === topic.accounts[0];
  const isOuter = { plain: false, mapping: true, stream: !isFirst, service: isFirst }[topic.kind];
  return isOuter ? outerSubject(topic, key, topic.naming ?? "prefixed") : innerSubject(topic, key);
}

export function pickNaming(random: SimulatedRandom, kind: Topic["kind"]): Naming | null {
  if (kind === "plain" || random.isOne(5)) {
    return null;
  }
  const renamings = ["prefixed", "rearranged"] as const;
  return random.pick<Naming>(kind === "mapping" ? renamings : ["same", ...renamings]);
}

export function makePlan(random: SimulatedRandom): Plan {
  const sites = makeSites(random);
  const serverCount = sites.flatMap(serversOf).length;
  const hasSingleRoot = sites.slice(0, 1).flatMap(serversOf).length === 1;
  const drawn = {
    sites,
    topics: Array.from({ length: 3 + random.below(4) }, (_, number) =>
      makeTopic(random, sites, number),
    ),
    serverCount,
    failsOver: random.isOne(3),
    routeOptions: random.pick(["pool_size: 1", "pool_size: -1", "pool_size: 2, accounts: [B]"]),
    puller: hasSingleRoot && random.isOne(3) ? "B" : null,
  };
  return {
    ...drawn,
    hasJetStream: drawn.puller !== null,
    hasUnnamedRoot: false,
    hasHubNames: false,
  };
}

function makeSites(random: SimulatedRandom): readonly Site[] {
  let count = 0;
  const take = (size: number): readonly number[] => Array.from({ length: size }, () => count++);
  const sizes = random.isOne(4)
    ? Array.from({ length: 2 + Number(random.isOne(3)) }, () => 1 + random.below(2))
    : [1 + random.below(3)];
  const root = { clusters: sizes.map(take), parent: null, hubs: [], linked: [] };
  const sites: Site[] = [{ number: 0, ...root, accounts: rootAccounts }];
  const leafSites = random.isOne(8) ? 0 : 1 + random.below(maxLeafSites);
  while (sites.length <= leafSites && count < maxServers) {
    const number = sites.length;
    const parent = random.pick(sites);
    const some = parent.accounts.filter(() => !random.isOne(3));
    const linked = some.length > 0 ? some : [random.pick(parent.accounts)];
    const size = Math.min(random.pick([1, 1, 2, 3]), maxServers - count);
    sites.push({
      number,
      clusters: [take(size)],
      parent,
      hubs: random.pick(parent.clusters),
      linked,
      accounts: random.isOne(2) ? [...linked, `L${number}`] : linked,
    });
  }
  return sites;
}

function makeTopic(random: SimulatedRandom, all: readonly Site[], number: number): Topic {
  const top = random.pick([...all.slice(0, 1), ...all]);
  const wanted = random.pick([
    "plain",
    "stream",
    "stream",
    "service",
    "service",
    "mapping",
  ] as const);
  const isImport = wanted === "stream" || wanted === "service";
  const kind = isImport && top.accounts.length < 2 ? "mapping" : wanted;
  const length = { plain: 1, mapping: 1, stream: 2, service: random.isOne(4) ? 3 : 2 }[kind];
  const unused = [...top.accounts];
  const accounts = Array.from({ length }).flatMap(() =>
    unused.splice(random.below(unused.length), 1),
  );
  const sites = [top];
  const spreads = random.isOne(2);
  for (const site of all) {
    const isAdjacent = site.parent !== null && sites.includes(site.parent);
    const hasAccounts = accounts.every((account) => site.linked.includes(account));
    if (spreads && isAdjacent && hasAccounts && !random.isOne(4)) {
      sites.push(site);
    }
  }
  // An import on both ends of a link that restricts its subjects is applied by both: see
  // docs/leaf-nodes.md.
  const mayDeny = sites.length === 1 && all.length > 1 && random.isOne(3);
  const deniedAt = mayDeny ? random.pick(all.slice(1)) : null;
  return { number, kind, accounts, sites, deniedAt, naming: pickNaming(random, kind) };
}

export function describePlan({ sites, topics }: Plan): readonly string[] {
  const siteLines = sites.map(({ number, clusters, parent, hubs, linked, accounts }) => {
    const below = parent && `, links ${linked} to site ${parent.number} (servers ${hubs})`;
    return `site ${number}: servers ${clusters.join(" | ")}, accounts ${accounts}${below ?? ""}`;
  });
  return [...siteLines, ...topics.map(describeTopic)];
}

export function describeTopic({ number, kind, accounts, sites, deniedAt, naming }: Topic): string {
  const where = `on sites ${sites.map((site) => site.number)}`;
  const denied = deniedAt === null ? "" : `, denied above site ${deniedAt.number}`;
  return `topic ${number}: ${kind} ${accounts.join(" to ")} ${where}, ${naming ?? "off"}${denied}`;
}
