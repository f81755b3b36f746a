// Writes the configuration files for a plan: one per server, and one for the single server that
// serves as the oracle.

import { mixedBytes, mixedWord } from "../../support/renaming/words.ts";
import { ip } from "../cluster/configured-servers.ts";
import {
  innerSubject,
  outerSubject,
  type Plan,
  type Site,
  serversOf,
  type Topic,
} from "./topology-plan.ts";

/** The last token of the subjects that links may deny. */
export const secretKey: string = `secret${mixedBytes}`;
/** The last token of the subjects that restricted users may neither publish nor receive. */
export const restrictedKey: string = mixedBytes;
export const pullSubject = "next";

export function userOf(account: string, isRestricted: boolean): string {
  return `${account}${isRestricted ? "-restricted" : ""}`;
}

export function hubName(index: number): string {
  return `hub${index}.test`;
}

export function oracleConfig(plan: Plan): string {
  return accountsBlock(plan, null);
}

export function serverConfig(plan: Plan, site: Site, index: number): string {
  const hasJetStream = plan.hasJetStream && site.parent === null;
  return [
    accountsBlock(plan, site),
    hasJetStream ? 'jetstream { store_dir: "/data" }' : "",
    clusterBlock(plan, site, index),
    gatewayBlock(site, index),
    leafnodesBlock(plan, site, index),
  ].join("\n");
}

function clusterName(site: Site, index: number): string {
  return `site${site.number}-${site.clusters.findIndex((servers) => servers.includes(index))}`;
}

function clusterBlock({ routeOptions, hasUnnamedRoot }: Plan, site: Site, index: number): string {
  if (serversOf(site).length === 1) {
    return "";
  }
  const servers = site.clusters.find((cluster) => cluster.includes(index)) ?? [];
  const routes = servers.map((other) => `"nats://${ip(other)}:6222"`);
  const name = hasUnnamedRoot && site.parent === null ? "" : `name: ${clusterName(site, index)}, `;
  return `cluster { ${name}listen: "${ip(index)}:6222", routes: [${routes}], ${routeOptions} }`;
}

function gatewayBlock(site: Site, index: number): string {
  if (site.clusters.length === 1) {
    return "";
  }
  // The other clusters learn of each other from the first.
  const urls = site.clusters[0]?.map((other) => `"nats://${ip(other)}:7222"`);
  const first = `{ name: ${clusterName(site, 0)}, urls: [${urls}] }`;
  return `gateway { name: ${clusterName(site, index)}, listen: "${ip(index)}:7222", gateways: [${first}] }`;
}

function leafnodesBlock(plan: Plan, site: Site, index: number): string {
  const remotes = site.linked.map((account, position) => {
    const hub = site.hubs[(index + position) % site.hubs.length] ?? 0;
    const user = linkUser(site, account);
    // Odd sites deny by the user's permissions on the hub.
    const denied = site.number % 2 === 0 ? deniedSubjects(plan, site) : [];
    const lists = `deny_exports: [${denied}], deny_imports: [${denied}]`;
    const host = plan.hasHubNames ? hubName(hub) : ip(hub);
    return `{ url: "nats://${user}:${user}@${host}:7422", account: ${account}, ${lists} }`;
  });
  const listen = `listen: "${ip(index)}:7422", no_advertise: ${!plan.failsOver}`;
  return `leafnodes { ${listen}, compression: off, remotes: [${remotes}] }`;
}

function linkUser(site: Site, account: string): string {
  return `site${site.number}-${account}`;
}

function allNames(topic: Topic, key: string): readonly string[] {
  const namings = ["same", "prefixed", "rearranged"] as const;
  return namings.map((naming) => `"${outerSubject(topic, key, naming)}"`);
}

function deniedSubjects({ topics }: Plan, site: Site): readonly string[] {
  return topics
    .filter(({ deniedAt }) => deniedAt === site)
    .flatMap((topic) => allNames(topic, `secret${mixedWord}`));
}

function userEntry(name: string, denied: readonly string[]): string {
  const lists = `, permissions: { publish: { deny: [${denied}] }, subscribe: { deny: [${denied}] } }`;
  return `{ user: "${name}", password: "${name}"${denied.length > 0 ? lists : ""} }`;
}

/** `site` is null for the oracle, which has every account, import and mapping. */
function accountsBlock(plan: Plan, site: Site | null): string {
  const names = site?.accounts ?? new Set(plan.sites.flatMap((one) => one.accounts));
  const accounts = [...names].map((name) => `${name} { ${accountBody(plan, site, name)} }`);
  return `system_account: SYS\naccounts { SYS {}\n${accounts.join("\n")} }`;
}

function accountBody(plan: Plan, site: Site | null, name: string): string {
  const children = plan.sites.filter(({ parent }) => site !== null && parent === site);
  const users = [
    userEntry(userOf(name, false), []),
    userEntry(userOf(name, true), [
      `"*.${mixedWord}"`,
      `"in.*.${mixedWord}"`,
      `"*.${mixedWord}.x"`,
    ]),
    ...children.map((child) =>
      userEntry(linkUser(child, name), child.number % 2 === 1 ? deniedSubjects(plan, child) : []),
    ),
  ];
  const parts = { exports: [] as string[], imports: [] as string[], mappings: [] as string[] };
  for (const topic of plan.topics) {
    if (topic.naming !== null && (site === null || topic.sites.includes(site))) {
      addTopic(parts, topic, name);
    }
  }
  const hasJetStream = plan.hasJetStream && site?.parent === null;
  const next = '"$JS.API.CONSUMER.MSG.NEXT.S.w"';
  if (hasJetStream && name === "A") {
    parts.exports.push(`{ service: ${next}, response_type: stream }`);
  } else if (hasJetStream && name === plan.puller) {
    parts.imports.push(`{ service: { account: A, subject: ${next} }, to: ${pullSubject} }`);
  }
  const jetStream = hasJetStream && name === "A" ? "jetstream: enabled, " : "";
  const trade = `exports: [${parts.exports}], imports: [${parts.imports}]`;
  return `${jetStream}users: [${users}], ${trade}, mappings: { ${parts.mappings} }`;
}

function addTopic(
  parts: Record<"exports" | "imports" | "mappings", string[]>,
  topic: Topic,
  name: string,
): void {
  const { kind, accounts } = topic;
  const position = accounts.indexOf(name);
  const inner = `"${innerSubject(topic, "*")}"`;
  const renamed = topic.naming === "same" ? "" : `, to: "${outerSubject(topic, "$1")}"`;
  if (position < 0) {
    return;
  }
  if (kind === "mapping") {
    parts.mappings.push(`${inner}: "${outerSubject(topic, "{{wildcard(1)}}")}"`);
  } else if (kind === "stream" && position === 0) {
    parts.exports.push(`{ stream: ${inner} }`);
  } else if (kind === "stream") {
    parts.imports.push(`{ stream: { account: ${accounts[0]}, subject: ${inner} }${renamed} }`);
  } else {
    if (position > 0) {
      parts.exports.push(`{ service: ${inner}, response_type: stream }`);
    }
    if (position < accounts.length - 1) {
      const service = `{ account: ${accounts[position + 1]}, subject: ${inner} }`;
      parts.imports.push(`{ service: ${service}${position === 0 ? renamed : ""} }`);
    }
  }
}
