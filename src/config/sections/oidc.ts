// Decodes the oidc block: the OpenID Connect issuers whose tokens are accepted, each with the
// source of its keys and its rules.

import { goQuote } from "../../formats/go-quote.ts";
import {
  type ClaimCondition,
  type ClaimValue,
  type OidcIssuerOptions,
  type OidcRule,
  providerUrlError,
} from "../options/oidc-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKeys, field, readBlock, section, type Writable } from "./block-keys.ts";
import { decodeTemplateList, decodeTemplates } from "./claim-templates.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf, integerBetween, itemsOf, stringOf, stringsOf } from "./expect.ts";
import { refuseEmptyAllowLists } from "./permissions.ts";
import { decodeUserRateLimit } from "./rate-limit.ts";
import { decodeBucketGrants, decodeStreamGrants } from "./stream-grants.ts";
import { decodeConnectionTypes } from "./users.ts";

const largestLimit = 2 ** 31 - 1;
/** The levels of blocks that `match` may have. */
const maxMatchDepth = 8;

const issuerKeys: BlockKeys<OidcIssuerOptions> = {
  issuer: field("issuer", stringOf),
  audience: field("audiences", stringsOf),
  jwks_url: field("jwksUrl", stringOf),
  jwks_file: field("jwksFile", stringOf),
  ca_file: field("caFile", stringOf),
  cache_dir: field("cacheDirectory", stringOf),
  rules: section("rules", (node, diagnostics) =>
    itemsOf(node, "a list of rules").flatMap(
      (item) => diagnostics.guard(() => decodeRule(item, diagnostics)) ?? [],
    ),
  ),
};

const limitOf = (node: ConfigNode): number =>
  integerBetween(node, -1, largestLimit, "a limit, or -1 for none");

const limitKeys: BlockKeys<OidcRule["limits"]> = {
  ...aliases("max_payload max_pay", field("maxPayload", limitOf)),
  ...aliases("max_subscriptions max_subs", field("maxSubscriptions", limitOf)),
};

const ruleKeys: BlockKeys<OidcRule> = {
  match: section("conditions", (node, diagnostics) => decodeMatch(node, [], diagnostics)),
  account: field("account", stringOf),
  permissions: section("permissions", decodeTemplates),
  buckets: (rule, node, diagnostics) => {
    rule.grants = [...(rule.grants ?? []), ...decodeBucketGrants(node, diagnostics)];
  },
  streams: (rule, node, diagnostics) => {
    rule.grants = [...(rule.grants ?? []), ...decodeStreamGrants(node, diagnostics)];
  },
  mqtt_client_id: section("mqttClientIds", decodeTemplateList),
  limits: (rule, node, diagnostics) => {
    rule.limits = readBlock(node, limitKeys, { ...rule.limits }, diagnostics);
  },
  rate_limit: section("rateLimits", decodeUserRateLimit),
  ...aliases(
    "allowed_connection_types connection_types",
    section("allowedConnectionTypes", decodeConnectionTypes),
  ),
};

/** Accepts a list of issuers, or the block of a single one. */
export function decodeOidc(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly OidcIssuerOptions[] {
  const items = node.content.kind === "map" ? [node] : itemsOf(node, "a list of issuers");
  const issuers: OidcIssuerOptions[] = [];
  for (const item of items) {
    const errorsBefore = diagnostics.errors.length;
    const issuer = diagnostics.guard(() => decodeIssuer(item, diagnostics));
    if (issuer === null || diagnostics.errors.length > errorsBefore) {
      continue;
    }
    const error = issuerError(issuer) ?? duplicateError(issuer, issuers);
    if (error !== null) {
      diagnostics.error(item, error);
    }
    issuers.push(issuer);
  }
  return issuers;
}

function decodeIssuer(node: ConfigNode, diagnostics: Diagnostics): OidcIssuerOptions {
  const empty = { issuer: "", audiences: [], jwksUrl: null, jwksFile: null, caFile: null };
  return readBlock(node, issuerKeys, { ...empty, cacheDirectory: null, rules: [] }, diagnostics);
}

function issuerError(options: OidcIssuerOptions): string | null {
  const { issuer, audiences, jwksUrl, jwksFile, caFile, cacheDirectory, rules } = options;
  if (issuer === "") {
    return 'an oidc entry requires "issuer"';
  }
  if (audiences.length === 0 || audiences.includes("")) {
    return 'an oidc entry requires "audience", so that tokens for other services are rejected';
  }
  if (rules.length === 0) {
    return 'an oidc entry requires "rules": without a matching rule, every token is rejected';
  }
  if (cacheDirectory === "" || (cacheDirectory !== null && jwksFile !== null)) {
    return 'oidc "cache_dir" must name a directory, and cannot be combined with "jwks_file"';
  }
  if (jwksFile !== null) {
    return jwksUrl === null && caFile === null
      ? null
      : 'oidc "jwks_file" cannot be combined with "jwks_url" or "ca_file"';
  }
  const error = providerUrlError(jwksUrl ?? issuer);
  return error && `oidc "${jwksUrl === null ? "issuer" : "jwks_url"}" ${error}`;
}

/** An issuer may be listed several times, to give each audience its own rules. */
function duplicateError(
  { issuer, audiences }: OidcIssuerOptions,
  earlier: readonly OidcIssuerOptions[],
): string | null {
  const taken = earlier.flatMap((other) => (other.issuer === issuer ? other.audiences : []));
  const audience = audiences.find((one) => taken.includes(one));
  return audience === undefined
    ? null
    : `oidc issuer ${goQuote(issuer)} is listed twice with the audience ${goQuote(audience)}`;
}

function decodeRule(node: ConfigNode, diagnostics: Diagnostics): OidcRule {
  const rule: Writable<OidcRule> = {
    conditions: [],
    account: "$G",
    permissions: null,
    limits: { maxPayload: -1, maxSubscriptions: -1 },
    rateLimits: null,
    allowedConnectionTypes: [],
  };
  readBlock(node, ruleKeys, rule, diagnostics);
  if (rule.grants !== undefined && rule.permissions?.isConfined === false) {
    diagnostics.error(node, 'a rule with "buckets" or "streams" cannot set "confined: false"');
  }
  // With grants, an empty list allows nothing besides them.
  const written = entriesOf(node).findLast(({ key }) => key.toLowerCase() === "permissions");
  if (rule.grants === undefined && rule.permissions !== null && written !== undefined) {
    refuseEmptyAllowLists(written, rule.permissions, diagnostics);
  }
  return rule;
}

/** A nested block names a nested claim. `path` contains the keys of the enclosing blocks. */
function decodeMatch(
  node: ConfigNode,
  path: readonly string[],
  diagnostics: Diagnostics,
): readonly ClaimCondition[] {
  return entriesOf(node, "a block of claims and their values").flatMap((entry) => {
    const { content, key } = entry;
    const isEmpty =
      (content.kind === "map" && content.entries.length === 0) ||
      (content.kind === "array" && content.items.length === 0);
    if (isEmpty) {
      diagnostics.error(entry, `match requires a value for the claim ${goQuote(key)}`);
      return [];
    }
    if (content.kind === "map" && path.length < maxMatchDepth) {
      return decodeMatch(entry, [...path, key], diagnostics);
    }
    const items = content.kind === "array" ? content.items : [entry];
    return [{ claim: [...path, key].join("."), values: items.map(claimValueOf) }];
  });
}

/**
 * A value is a number or a boolean only if it is written as in JSON. `yes`, `007` and `10k` are
 * strings.
 */
function claimValueOf(node: ConfigNode): ClaimValue {
  const { content } = node;
  if (content.kind === "boolean" && content.written?.toLowerCase() === String(content.value)) {
    return content.value;
  }
  if (content.kind === "integer" || content.kind === "float") {
    const value = Number(content.value);
    if (content.written === String(value) && Math.abs(value) <= Number.MAX_SAFE_INTEGER) {
      return value;
    }
  }
  return stringOf(node);
}
