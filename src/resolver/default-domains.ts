// default_js_domain: accounts without streams here whose clients mean those of another domain when they name none.

import type { AccountOptions, MappingOptions, Options } from "../config/options/options.ts";
import { domainNames } from "../jetstream/account/account-domain.ts";

const globalAccount = "$G";

/** What such clients publish gets the name of the domain; a mapping of the configuration goes before. */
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
  return domainNames(domain, false).map(({ source, destination }) => ({
    source: destination,
    destinations: [{ destination: source, weight: 100, cluster: null }],
  }));
}
