// Decodes the accounts block: each account with its users, exports, imports, mappings and limits.

import type { Gradual } from "../../base/gradual.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import {
  type AccountJetStreamOptions,
  type AccountLimits,
  type AccountOptions,
  emptyAccount,
  type MessageTraceOptions,
  noLimits,
  unlimitedJetStream,
} from "../options/options.ts";
import type { UserOptions } from "../options/user-options.ts";
import { type ConfigNode, locationOf } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  type LongBlockKeys,
  readEntries,
  readLongBlock,
  section,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import {
  booleanOf,
  choiceOf,
  entriesOf,
  integerOf,
  percentOf,
  publicKeyOf,
  stringOf,
} from "./expect.ts";
import { decodeExports } from "./exports.ts";
import { decodeImports } from "./imports.ts";
import { isJetStreamOn } from "./jetstream.ts";
import { decodeMappings } from "./mappings.ts";
import { decodePermissions } from "./permissions.ts";
import { decodeAccountRateLimit } from "./rate-limit.ts";
import { decodeUsers, withDefaults } from "./users.ts";

const reservedAccount = "$G";

type AccountKeys = LongBlockKeys<AccountOptions>;

type NumberField = Exclude<
  keyof AccountJetStreamOptions,
  "maxBytesRequired" | "clusterTraffic" | "tiers"
>;

interface Reading {
  readonly destination: string | null;
  readonly sampling: number | null;
}

const traceKeys: BlockKeys<Reading> = {
  dest: section("destination", decodeDestination),
  sampling: (reading, node, diagnostics) => {
    reading.sampling = diagnostics.guard(() => percentOf(node, 1));
  },
};

const keys: BlockKeys<AccountJetStreamOptions> = {
  ...aliases("max_memory max_mem mem memory", numberFor("maxMemory")),
  ...aliases("max_store max_file max_disk store disk", numberFor("maxStore")),
  ...aliases("max_streams streams", numberFor("maxStreams")),
  ...aliases("max_consumers consumers", numberFor("maxConsumers")),
  ...aliases("mem_max_stream_bytes memory_max_stream_bytes", numberFor("memoryMaxStreamBytes")),
  ...aliases("disk_max_stream_bytes store_max_stream_bytes", numberFor("storeMaxStreamBytes")),
  max_ack_pending: numberFor("maxAckPending"),
  max_remote_bytes: numberFor("maxRemoteBytes"),
  ...aliases("max_bytes_required max_stream_bytes max_bytes", field("maxBytesRequired", booleanOf)),
  cluster_traffic: (limits, node, diagnostics) => {
    limits.clusterTraffic = choiceOf(node, ["system", "owner", ""]) || "system";
    if (limits.clusterTraffic === "owner") {
      diagnostics.noEffect(node, "replication traffic always uses the system account");
    }
  },
};

const accountKeys: AccountKeys = {
  nkey: (account, node, diagnostics) => {
    account.nkey = publicKeyOf(node, "account");
    diagnostics.noEffect(node, "a configured account is identified by its name");
  },
  *users(account, node, diagnostics): Gradual<void> {
    account.users = (yield* decodeUsers(node, diagnostics)) ?? [];
  },
  *exports(account, node, diagnostics): Gradual<void> {
    account.exports = yield* decodeExports(node, diagnostics);
  },
  *imports(account, node, diagnostics): Gradual<void> {
    account.imports = yield* decodeImports(node, diagnostics);
  },
  ...aliases("mappings maps", section("mappings", decodeMappings)),
  limits: section("limits", decodeLimits),
  rate_limit: section("rateLimits", decodeAccountRateLimit),
  default_permissions: section("defaultPermissions", decodePermissions),
  ...aliases("msg_trace trace_dest", section("messageTrace", decodeMessageTrace)),
  jetstream: section("jetStream", decodeAccountJetStream),
};

function limit(name: keyof AccountLimits): BlockKey<AccountLimits> {
  return (limits, node, diagnostics) => {
    limits[name] = diagnostics.guard(() => integerOf(node)) ?? -1;
    if (limits[name] < -1 && (name === "maxPayload" || name === "maxSubscriptions")) {
      diagnostics.note(
        node,
        "is below -1 and therefore unlimited, whereas nats-server allows nothing",
      );
    }
  };
}

const limitKeys: BlockKeys<AccountLimits> = {
  ...aliases("max_connections max_conn", limit("maxConnections")),
  ...aliases("max_subscriptions max_subs", limit("maxSubscriptions")),
  ...aliases("max_payload max_pay", limit("maxPayload")),
  ...aliases("max_leafnodes max_leafs", limit("maxLeafnodes")),
};

export function* readAccounts(
  draft: Draft,
  node: ConfigNode,
  diagnostics: Diagnostics,
): Gradual<void> {
  draft.accountsNode = node;
  switch (node.content.kind) {
    case "array":
      readNames(node.content.items, draft, diagnostics);
      break;
    case "map":
      for (const value of node.content.entries) {
        const { key: name } = value;
        yield* readAccount(name, value, draft, diagnostics);
      }
      break;
    default:
      diagnostics.wrongKind(node, "a block of accounts, or a list of their names");
  }
}

function readNames(items: readonly ConfigNode[], draft: Draft, diagnostics: Diagnostics): void {
  const names = new Set<string>();
  for (const item of items) {
    const name = stringOf(item);
    if (name === reservedAccount) {
      diagnostics.error(item, `${goQuote(name)} is a Reserved Account`);
    } else if (names.has(name)) {
      diagnostics.error(item, `Duplicate Account Entry: ${name}`);
    } else {
      names.add(name);
      draft.accounts.push(emptyAccount(name));
    }
  }
}

function* readAccount(
  name: string,
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
): Gradual<void> {
  if (node.isUsedVariable) {
    return;
  }
  if (node.content.kind !== "map") {
    diagnostics.wrongKind(node, "a block with the account's settings, such as users and exports");
    return;
  }
  if (name === reservedAccount) {
    diagnostics.error(node, `${goQuote(name)} is a Reserved Account`);
    return;
  }
  const { entries } = node.content;
  const parts: Writable<AccountOptions> = emptyAccount(name);
  yield* readLongBlock(entries, accountKeys, parts, diagnostics);
  const account = { ...parts, users: withDefaults(parts.users, parts.defaultPermissions) };
  const usersNode = entries.find(({ key }) => key.toLowerCase() === "users");
  if (usersNode !== undefined) {
    checkUsers(account.users, usersNode, draft, diagnostics);
  }
  draft.accounts.push(account);
  yield;
}

function decodeLimits(node: ConfigNode, diagnostics: Diagnostics): AccountLimits {
  const entries = entriesOf(node, "a block of limits");
  const unknown = (key: string): string => `Unknown field ${goQuote(key)} parsing account limits`;
  return readEntries(entries, limitKeys, { ...noLimits }, diagnostics, unknown);
}

/**
 * User names and nkeys must be unique across all accounts and the authorization block, and rule out
 * a single user or token.
 */
function checkUsers(
  users: readonly UserOptions[],
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
): void {
  if (users.length > 0 && draft.authorization.user !== null) {
    diagnostics.error(node, "Can not have a single user/pass and accounts");
    return;
  }
  if (users.length > 0 && draft.authorization.token !== null) {
    diagnostics.error(node, "Can not have a token and accounts");
    return;
  }
  refuseDuplicates(users, draft.userNames, node, diagnostics);
}

/** Reports users that are already in `names`, and adds the others to it. */
export function refuseDuplicates(
  users: readonly UserOptions[],
  names: Set<string>,
  node: ConfigNode,
  diagnostics: Diagnostics,
): void {
  for (const user of users) {
    const name = user.nkey ?? user.name ?? "";
    if (names.has(name)) {
      const what = user.nkey === null ? "user" : "nkey";
      diagnostics.error(node, `Duplicate ${what} ${goQuote(name)} detected`);
    }
    names.add(name);
  }
}

function numberFor(name: NumberField): BlockKey<AccountJetStreamOptions> {
  return (limits, node) => {
    limits[name] = integerOf(node, "a number or a size like 10GB");
  };
}

/**
 * Decodes an account's jetstream setting, which is enabled, disabled, or a block of limits. Returns
 * null if JetStream is disabled for the account.
 */
function decodeAccountJetStream(
  node: ConfigNode,
  diagnostics: Diagnostics,
): AccountJetStreamOptions | null {
  if (node.content.kind !== "map") {
    return isJetStreamOn(node) ? unlimitedJetStream : null;
  }
  return readEntries(node.content.entries, keys, { ...unlimitedJetStream }, diagnostics);
}

/**
 * Decodes an account's destination and sampling rate for the traces that a `traceparent` header
 * requests. Accepts a subject, which samples every message, or a block with dest and sampling. Null
 * means no tracing.
 */
function decodeMessageTrace(
  node: ConfigNode,
  diagnostics: Diagnostics,
): MessageTraceOptions | null {
  const reading: Writable<Reading> = { destination: null, sampling: null };
  if (node.content.kind === "map") {
    const unknown = (key: string): string =>
      `Unknown field ${goQuote(key)} parsing account message trace map/struct ${goQuote(node.key)}`;
    readEntries(node.content.entries, traceKeys, reading, diagnostics, unknown);
  } else {
    reading.destination = decodeDestination(node, diagnostics);
  }
  const { destination, sampling } = reading;
  if (destination !== null) {
    return { destination, sampling: sampling ?? 100 };
  }
  if (sampling !== null) {
    diagnostics.warning(
      `${locationOf(node)}: Trace destination sampling ignored since no destination was set`,
    );
  }
  return null;
}

function decodeDestination(node: ConfigNode, diagnostics: Diagnostics): string | null {
  const text = stringOf(node);
  if (!isValidSubject(text) || hasWildcard(text)) {
    diagnostics.wrongValue(node, "a subject without wildcards");
    return null;
  }
  return text;
}
