// Decodes the top level of the configuration: it reads the keys for the server's identity and its
// log, dispatches the other keys to their decoders, and rejects unknown and unsupported keys.

import type { Gradual } from "../../base/gradual.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { mlDsaAlgorithms } from "../../formats/ml-dsa-nkey.ts";
import { parseSyslogAddress, syslogForm } from "../../formats/syslog-address.ts";
import type { LogOptions } from "../options/options.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import { readAccounts } from "./accounts.ts";
import { readAuthorization } from "./authorization.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  type LongBlockKeys,
  readLongBlock,
  section,
} from "./block-keys.ts";
import { readCluster } from "./cluster.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import { type Draft, newDraft } from "./draft.ts";
import {
  booleanOf,
  choiceOf,
  entriesOf,
  integerOf,
  stringOf,
  stringOrNull,
  stringsOf,
  textsOf,
} from "./expect.ts";
import { readGateway } from "./gateway.ts";
import { readHttpGateway } from "./http-gateway.ts";
import { readJetStream, readStoreDir } from "./jetstream.ts";
import { readLeafnodes } from "./leafnodes.ts";
import { limitKeys } from "./limits.ts";
import { decodeMappings } from "./mappings.ts";
import { readMqtt } from "./mqtt.ts";
import { networkKeys, readProxies } from "./network.ts";
import { decodeOidc } from "./oidc.ts";
import { operatorModeKeys } from "./operator-mode.ts";
import { readWebsocket } from "./websocket.ts";
import { wrongValue } from "./wrong-value.ts";

/** Decodes the top-level keys for the log's level, format and destination. */
const loggingKeys: BlockKeys<Draft> = {
  debug: log((node) => ({ isDebug: booleanOf(node) })),
  trace: log((node) => ({ isTrace: booleanOf(node) })),
  // These two keys also set `trace`, to false as well as to true.
  trace_verbose: log((node) => ({ isTraceVerbose: booleanOf(node), isTrace: booleanOf(node) })),
  trace_headers: log((node) => ({ traceHeaders: booleanOf(node), isTrace: booleanOf(node) })),
  logtime: log((node) => ({ logTime: booleanOf(node) })),
  logtime_utc: log((node) => ({ logTimeUtc: booleanOf(node) })),
  max_traced_msg_len: log((node) => ({ maxTracedMessageLength: integerOf(node) })),
  log_format: log((node) => ({ format: choiceOf(node, ["text", "json"]) })),
  syslog: log((node) => ({ syslog: booleanOf(node) })),
  remote_syslog: log((node) => ({ remoteSyslog: addressOf(node) })),
  ...aliases(
    "logfile log_file",
    log((node) => ({ file: stringOrNull(node) })),
  ),
  ...aliases(
    "logfile_size_limit log_size_limit",
    log((node) => ({ sizeLimit: integerOf(node, "a size like 100MB") })),
  ),
  ...aliases(
    "logfile_max_num log_max_num",
    log((node) => ({ maxFiles: integerOf(node) })),
  ),
};

const readers: BlockKeys<Draft> = {
  ...networkKeys,
  ...loggingKeys,
  ...limitKeys,
  server_name: readServerName,
  server_tags: readTags,
  server_metadata: readMetadata,
  feature_flags: readFeatureFlags,
  ...aliases("mappings maps", (draft, node, diagnostics) => {
    draft.mappings = [...draft.mappings, ...decodeMappings(node, diagnostics)];
  }),
  proxies: readProxies,
  no_auth_user: field("noAuthUser", stringOrNull),
  ...aliases("system_account system", field("systemAccount", stringOrNull)),
  ...aliases("no_system_account no_system no_sys_acc", field("noSystemAccount", booleanOf)),
  ...operatorModeKeys,
  oidc: section("oidc", decodeOidc),
  ...aliases("websocket ws", readWebsocket),
  mqtt: readMqtt,
  http_gateway: readHttpGateway,
  cluster: readCluster,
  gateway: readGateway,
  ...aliases("leafnodes leaf", readLeafnodes),
  default_js_domain: section("defaultJetStreamDomains", textsOf),
  jetstream: readJetStream,
  ...aliases("store_dir storedir", readStoreDir),
};

const keys: LongBlockKeys<Draft> = {
  ...readers,
  accounts: readAccounts,
  authorization: readAuthorization,
  allowed_algorithms: readAlgorithms,
};

export const topLevelKeys: readonly string[] = Object.keys(keys);

/** Decodes every key that it can, and records the errors in `diagnostics`. */
export function* decodeTopLevel(entries: ConfigEntries, diagnostics: Diagnostics): Gradual<Draft> {
  const draft = newDraft();
  yield* readLongBlock(entries, keys, draft, diagnostics);
  return draft;
}

function log(change: (node: ConfigNode) => Partial<LogOptions>): BlockKey<Draft> {
  return (draft, node) => {
    draft.log = { ...draft.log, ...change(node) };
  };
}

function addressOf(node: ConfigNode): string | null {
  const text = stringOrNull(node);
  if (text !== null && parseSyslogAddress(text) === null) {
    throw new WrongType(node, wrongValue(node, syslogForm));
  }
  return text;
}

function readServerName(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const name = stringOf(node);
  if (name.includes(" ")) {
    diagnostics.error(node, "server name cannot contain spaces");
    return;
  }
  draft.serverName = name === "" ? null : name;
}

/** Tags are converted to lower case and deduplicated. */
function readTags(draft: Draft, node: ConfigNode): void {
  const tags = stringsOf(node).map((tag) => tag.trim().toLowerCase());
  draft.serverTags = [...new Set([...draft.serverTags, ...tags.filter((tag) => tag !== "")])];
}

function readMetadata(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  draft.serverMetadata = { ...draft.serverMetadata, ...textsOf(node, diagnostics) };
}

function readFeatureFlags(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const flags = entriesOf(node, "a block of boolean flags").map((value) => [
    value.key,
    diagnostics.guard(() => booleanOf(value)),
  ]);
  draft.featureFlags = { ...draft.featureFlags, ...Object.fromEntries(flags) };
}

/**
 * `ed25519`, the name in JWTs of version 1, implies `ed25519-nkey`. Only those two names ignore
 * case.
 */
function readAlgorithms(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const names = stringsOf(node).map((name) => (/^ed25519/i.test(name) ? name.toLowerCase() : name));
  const known = ["ed25519", "ed25519-nkey", ...mlDsaAlgorithms];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    diagnostics.error(node, `unsupported algorithm ${goQuote(unknown)} in allowed_algorithms`);
  } else if (names.length === 0) {
    diagnostics.error(node, "allowed_algorithms must not be empty");
  }
  const allowed = names.includes("ed25519") ? [...names, "ed25519-nkey"] : names;
  draft.allowedAlgorithms = known.filter((name) => allowed.includes(name));
}
