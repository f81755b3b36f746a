// Implements default_js_domain: for an account without local JetStream, API requests that name no
// domain go to the configured domain.

import type { AccountOptions, MappingOptions, Options } from "../config/options/options.ts";
import { domainMappings } from "../jetstream/public/api-routing.ts";

const globalAccount = "$G";

/**
 * Adds mappings that insert the domain into JetStream API subjects. A configured mapping of the
 * same subject overrides them.
 */
export function withDefaultDomains(options: Options): Options {
  const domains = options.defaultJetStreamDomains;
  if (Object.keys(domains).length === 0) {
    return options;
  }
  return {
    ...options,
    mappings: [...intoDomain(domains[globalAccount]), ...options.mappings],
    accounts: options.accounts.map((account) => inDefaultDomain(account, domains)),
  };
}

export function inDefaultDomain(
  account: AccountOptions,
  domains: Options["defaultJetStreamDomains"],
): AccountOptions {
  const domain = domains[account.name];
  return domain === undefined
    ? account
    : { ...account, mappings: [...intoDomain(domain), ...account.mappings] };
}

function intoDomain(domain = ""): readonly MappingOptions[] {
  return domainMappings(domain, false).map(({ source, destination }) => ({
    source: destination,
    destinations: [{ destination: source, weight: 100, cluster: null }],
  }));
}
