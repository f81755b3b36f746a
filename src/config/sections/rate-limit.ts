// Decodes `rate_limit` blocks. The rates directly in a block apply to the block's owner: each
// connection at the top level, and all connections together in a user or an account. The `per_`
// blocks inside it set the rates of the other scopes.

import {
  type RateLimit,
  type RateLimits,
  type RateScope,
  rateScopes,
  type ServerRateLimits,
  unlimitedRate,
} from "../options/rate-limit-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKey, type BlockKeys, field, readEntries, type Writable } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf, integerBetween } from "./expect.ts";

/** The place of a block. An OIDC rule counts as a user. */
type Owner = "server" | "account" | "user";

/** A block while it is being decoded. The inherited fields are the rates set directly in it. */
interface Reading extends RateLimit {
  readonly owner: Owner;
  readonly scopes: Writable<RateLimits>;
  readonly accounts: Readonly<Record<string, RateLimits>>;
}

const maxRate = 2 ** 50;
const blockForm = "a block with messages or bytes, or unlimited";

const messagesOf = (node: ConfigNode): number =>
  integerBetween(node, 1, maxRate, "a positive number of messages");
const bytesOf = (node: ConfigNode): number =>
  integerBetween(node, 1, maxRate, "a positive size like 1MB");

const rateKeys: BlockKeys<RateLimit> = {
  messages: field("messagesPerSecond", messagesOf),
  message_burst: field("messageBurst", messagesOf),
  bytes: field("bytesPerSecond", bytesOf),
  byte_burst: field("byteBurst", bytesOf),
};

const keys: BlockKeys<Reading> = {
  ...rateKeys,
  per_connection: scopeKey("connection"),
  per_user: scopeKey("user"),
  per_account: scopeKey("account"),
  accounts: (reading, node, diagnostics) => {
    if (reading.owner !== "server") {
      diagnostics.error(node, '"accounts" is allowed only in the top-level rate_limit block');
      return;
    }
    reading.accounts = Object.fromEntries(
      entriesOf(node, "a block of accounts").map((account) => [
        account.key,
        decodeAccountRateLimit(account, diagnostics),
      ]),
    );
  },
};

/** Decodes the block of a user, or of anything else that grants a user's rights. */
export function decodeUserRateLimit(node: ConfigNode, diagnostics: Diagnostics): RateLimits {
  return decodeBlock(node, "user", diagnostics).defaults;
}

export function decodeAccountRateLimit(node: ConfigNode, diagnostics: Diagnostics): RateLimits {
  return decodeBlock(node, "account", diagnostics).defaults;
}

export function decodeServerRateLimit(
  node: ConfigNode,
  diagnostics: Diagnostics,
): ServerRateLimits {
  return decodeBlock(node, "server", diagnostics);
}

function decodeBlock(node: ConfigNode, owner: Owner, diagnostics: Diagnostics): ServerRateLimits {
  if (isUnlimited(node)) {
    const lifted = scopesOf(owner).map((scope) => [scope, unlimitedRate]);
    return { defaults: Object.fromEntries(lifted), accounts: {} };
  }
  const entries = entriesOf(node, blockForm);
  const empty = { ...unlimitedRate, owner, scopes: {}, accounts: {} };
  const reading = readEntries(entries, keys, empty, diagnostics);
  const { scopes, accounts } = reading;
  const own = owner === "server" ? "connection" : owner;
  if (
    entries.length === 0 ||
    entries.some(({ key }) => Object.hasOwn(rateKeys, key.toLowerCase()))
  ) {
    if (scopes[own] !== undefined) {
      diagnostics.error(
        node,
        `rate_limit sets the rates of the ${own} both directly and in per_${own}`,
      );
    }
    scopes[own] = completed(reading, node, diagnostics);
  }
  return { defaults: scopes, accounts };
}

function scopesOf(owner: Owner): readonly RateScope[] {
  return rateScopes.filter((scope) => owner !== "user" || scope !== "account");
}

function scopeKey(scope: RateScope): BlockKey<Reading> {
  return ({ owner, scopes }, node, diagnostics) => {
    if (!scopesOf(owner).includes(scope)) {
      diagnostics.error(
        node,
        `"per_${scope}" is not allowed in the rate_limit block of a ${owner}`,
      );
    } else if (isUnlimited(node)) {
      scopes[scope] = unlimitedRate;
    } else {
      const entries = entriesOf(node, blockForm);
      const rates = readEntries(entries, rateKeys, { ...unlimitedRate }, diagnostics);
      scopes[scope] = completed(rates, node, diagnostics);
    }
  };
}

function isUnlimited({ content }: ConfigNode): boolean {
  return content.kind === "string" && content.text.toLowerCase() === "unlimited";
}

/** Checks that the keys fit together, and fills in the default bursts. */
function completed(rates: RateLimit, node: ConfigNode, diagnostics: Diagnostics): RateLimit {
  const { messagesPerSecond, messageBurst, bytesPerSecond, byteBurst } = rates;
  if (messageBurst > 0 && messagesPerSecond === 0) {
    diagnostics.error(node, `${node.key} sets "message_burst" without "messages"`);
  } else if (byteBurst > 0 && bytesPerSecond === 0) {
    diagnostics.error(node, `${node.key} sets "byte_burst" without "bytes"`);
  } else if (messagesPerSecond === 0 && bytesPerSecond === 0) {
    diagnostics.error(node, `${node.key} needs "messages" or "bytes"`);
  }
  return {
    messagesPerSecond,
    messageBurst: messageBurst || defaultBurst(messagesPerSecond),
    bytesPerSecond,
    byteBurst: byteBurst || defaultBurst(bytesPerSecond),
  };
}

/**
 * A quarter of a second's worth, which adds 2.5 % to what a flood publishes in its first ten
 * seconds.
 */
function defaultBurst(perSecond: number): number {
  return Math.ceil(perSecond / 4);
}
