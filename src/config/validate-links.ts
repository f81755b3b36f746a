// Validates the cluster, gateway and leaf node options, whether they came from a file, flags or the
// embedding API.

import { goQuote, goQuoteAll } from "../formats/go-quote.ts";
import { isNkeyId } from "../formats/ml-dsa-nkey.ts";
import { isValidSubject } from "../subjects/subject.ts";
import type { LeafnodeOptions } from "./options/leafnode-options.ts";
import type { Options } from "./options/options.ts";
import { splitHostPort } from "./sections/listen.ts";

/** Validates an advertise address, host or host:port. Returns null if it is valid or not set. */
export function advertiseError(advertise: string | null, of = "ClientAdvertise"): string | null {
  if (advertise === null) {
    return null;
  }
  const port = splitHostPort(advertise)?.port.trim() ?? "";
  const isHost = splitHostPort(`${advertise}:0`) !== null;
  return isHost || /^[-+]?[0-9]+$/.test(port) ? null : `invalid ${of} value of ${advertise}`;
}

export function clusterError({ cluster, clusterName, gateway }: Options): string | null {
  if (gateway !== null && gateway.name !== clusterName) {
    return "cluster name conflicts between cluster and gateway definitions";
  }
  if (cluster === null) {
    return null;
  }
  const { accounts, poolSize, advertise } = cluster;
  const twice = accounts.find((name, at) => accounts.indexOf(name) !== at);
  if (accounts.length > 0 && poolSize < 0) {
    return "pool_size cannot be negative if pinned accounts are specified";
  }
  return twice === undefined
    ? advertiseError(advertise, "Cluster.Advertise")
    : `found duplicate account name ${goQuote(twice)} in pinned accounts list ${goQuoteAll(accounts)}`;
}

export function gatewayError({ gateway }: Options): string | null {
  if (gateway === null) {
    return null;
  }
  if (gateway.name === "") {
    return "gateway has no name";
  }
  if (gateway.listen === null) {
    return `gateway ${goQuote(gateway.name)} has no port specified (select -1 for random port)`;
  }
  const nameless = gateway.gateways.findIndex(({ name }) => name === "");
  if (nameless >= 0) {
    return `gateway in the list ${nameless} has no name`;
  }
  const unreachable = gateway.gateways.find(({ urls }) => urls.length === 0);
  return unreachable === undefined
    ? advertiseError(gateway.advertise, "Gateway.Advertise")
    : `gateway ${goQuote(unreachable.name)} has no URL`;
}

export function leafnodesError(options: Options): string | null {
  const { leafnodes, gateway, systemAccount, operatorMode } = options;
  if (leafnodes === null) {
    return null;
  }
  const error =
    operatorMode === null ? strangeAccountError(options, leafnodes) : publicKeysError(leafnodes);
  if (error !== null) {
    return error;
  }
  // An operator JWT can name the system account.
  const hasSystemAccount = systemAccount !== null || (operatorMode?.operators.length ?? 0) > 0;
  return leafnodes.listen !== null && gateway !== null && !hasSystemAccount
    ? "leaf nodes and gateways (both being defined) require a system account to also be configured"
    : advertiseError(leafnodes.advertise, "LeafNode.Advertise");
}

/** Checks that every account named for an incoming leaf node or a remote exists. */
function strangeAccountError(options: Options, leafnodes: LeafnodeOptions): string | null {
  const { authorization, remotes } = leafnodes;
  const known = new Set(["$G", ...options.accounts.map((account) => account.name)]);
  if (options.systemAccount === null && !options.noSystemAccount) {
    known.add("$SYS");
  }
  const strange = (members: readonly { readonly account: string | null }[]): string | undefined =>
    members.map(({ account }) => account ?? "$G").find((account) => !known.has(account));
  const user = strange(
    [
      { account: leafnodes.openAccount },
      authorization?.user ?? [],
      authorization?.users ?? [],
    ].flat(),
  );
  const name = user ?? strange(remotes);
  return name === undefined
    ? null
    : `cannot find local account ${goQuote(name)} specified in leafnode ${user === undefined ? "remote" : "authorization"}`;
}

/** In operator mode, accounts are defined by JWTs and must be named by their public keys. */
function publicKeysError({ authorization, remotes }: LeafnodeOptions): string | null {
  if (authorization !== null && authorization.users.length > 0) {
    return "operator mode does not allow specifying users in leafnode config";
  }
  if (remotes.some(({ account }) => !isNkeyId(account ?? "", "account"))) {
    return "operator mode requires the public key of an account (A...) as `account` of each leafnode remote";
  }
  const own = authorization?.user?.account ?? null;
  return own === null || isNkeyId(own, "account")
    ? null
    : "operator mode and non account nkeys are incompatible";
}

/**
 * Validates default_js_domain. Only an account without local JetStream may default to another
 * domain.
 */
export function defaultDomainsError(options: Options): string | null {
  const { defaultJetStreamDomains: domains, operatorMode, accounts } = options;
  const system = options.systemAccount ?? "$SYS";
  for (const [name, domain] of Object.entries(domains)) {
    const account = accounts.find((one) => one.name === name);
    if (operatorMode !== null && !isNkeyId(name, "account")) {
      return `default_js_domain contains account name ${goQuote(name)}, which is not a valid public account nkey`;
    }
    if (operatorMode === null && account === undefined && name !== "$G") {
      return `in non operator mode, \`default_js_domain\` references non existing account ${goQuote(name)}`;
    }
    if (account?.jetStream && domain !== "") {
      return `default_js_domain contains account name ${goQuote(name)} with enabled JetStream`;
    }
    if (name === system) {
      return `system account ${goQuote(name)} can not be in default_js_domain`;
    }
    if (domain !== "" && !isValidSubject(`$JS.${domain}.API.>`)) {
      return `default_js_domain contains account ${goQuote(name)} with invalid domain name ${goQuote(domain)}`;
    }
  }
  return null;
}
