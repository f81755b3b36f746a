// Decodes the top level of the configuration: it reads the keys for the server's identity and its log, dispatches the other keys
// to their decoders, and rejects unknown and unsupported keys.

import type { Gradual } from "../../base/gradual.ts";
import { parseSyslogAddress, syslogForm } from "../../formats/syslog-address.ts";
import type { LogOptions } from "../options/options.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import { readAccounts } from "./accounts.ts";
import { readAuthorization } from "./authorization.ts";
import { readCluster } from "./cluster.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import {
  type Draft,
  type KeyReader,
  type KeyTable,
  type LongKeyReader,
  named,
  newDraft,
} from "./draft.ts";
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
import { readJetStream, readStoreDir } from "./jetstream.ts";
import { readLeafnodes } from "./leafnodes.ts";
import { limitKeys } from "./limits.ts";
import { decodeMappings } from "./mappings.ts";
import { readMqtt } from "./mqtt.ts";
import { networkKeys, readProxies } from "./network.ts";
import { operatorModeKeys } from "./operator-mode.ts";
import { refuseUnlessOff, unimplementedTopKeys } from "./unsupported.ts";
import { readWebsocket } from "./websocket.ts";
import { wrongValue } from "./wrong-value.ts";

const systemAccount: KeyReader = (node, draft) => {
  draft.systemAccount = stringOrNull(node);
};

const authorizationKeys: KeyTable = {
  ...named(["mappings", "maps"], (node, draft, diagnostics) => {
    draft.mappings = [...draft.mappings, ...decodeMappings(node, diagnostics)];
  }),
  proxies: readProxies,
  no_auth_user: (node, draft) => {
    draft.noAuthUser = stringOrNull(node);
  },
  ...named(["system_account", "system"], systemAccount),
  ...named(["no_system_account", "no_system", "no_sys_acc"], (node, draft) => {
    draft.noSystemAccount = booleanOf(node);
  }),
};

const websocketKeys: KeyTable = named(["websocket", "ws"], readWebsocket);

const linkKeys: KeyTable = {
  cluster: readCluster,
  gateway: readGateway,
  ...named(["leafnodes", "leaf"], readLeafnodes),
  default_js_domain: (node, draft, diagnostics) => {
    draft.defaultJetStreamDomains = textsOf(node, diagnostics);
  },
};

const jetStreamKeys: KeyTable = {
  jetstream: readJetStream,
  ...named(["store_dir", "storedir"], readStoreDir),
};

/** Decodes the top-level keys that describe a server: its name, tags, metadata and feature flags. */
const identityKeys: KeyTable = {
  server_name: readServerName,
  server_tags: readTags,
  server_metadata: readMetadata,
  feature_flags: readFeatureFlags,
};

/** Decodes the top-level keys for the log's level, format and destination. */
const loggingKeys: KeyTable = {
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
  ...named(
    ["logfile", "log_file"],
    log((node) => ({ file: stringOrNull(node) })),
  ),
  ...named(
    ["logfile_size_limit", "log_size_limit"],
    log((node) => ({ sizeLimit: integerOf(node, "a size like 100MB") })),
  ),
  ...named(
    ["logfile_max_num", "log_max_num"],
    log((node) => ({ maxFiles: integerOf(node) })),
  ),
};

const tables: readonly KeyTable[] = [
  networkKeys,
  loggingKeys,
  limitKeys,
  identityKeys,
  authorizationKeys,
  operatorModeKeys,
  websocketKeys,
  { mqtt: readMqtt },
  linkKeys,
  jetStreamKeys,
];

const readers: ReadonlyMap<string, KeyReader> = new Map(
  tables.flatMap((table) => Object.entries(table)),
);

const longReaders: ReadonlyMap<string, LongKeyReader> = new Map([
  ["accounts", readAccounts],
  ["authorization", readAuthorization],
]);

export const topLevelKeys: readonly string[] = [
  ...readers.keys(),
  ...longReaders.keys(),
  ...unimplementedTopKeys,
];

/** Decodes every key that it can, and records the errors in `diagnostics`. */
export function* decodeTopLevel(entries: ConfigEntries, diagnostics: Diagnostics): Gradual<Draft> {
  const draft = newDraft();
  for (const node of entries) {
    const { key } = node;
    const readLong = longReaders.get(key.toLowerCase());
    if (readLong === undefined) {
      diagnostics.guard(() => readKey(key, node, draft, diagnostics));
    } else {
      yield* diagnostics.guardGradual(readLong(node, draft, diagnostics));
    }
  }
  return draft;
}

function readKey(key: string, node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const name = key.toLowerCase();
  const reader = readers.get(name);
  if (reader !== undefined) {
    reader(node, draft, diagnostics, key);
  } else if (!unimplementedTopKeys.includes(name)) {
    diagnostics.unknownField(node, key, topLevelKeys);
  } else {
    refuseUnlessOff(node, key, diagnostics);
  }
}

function log(change: (node: ConfigNode) => Partial<LogOptions>): KeyReader {
  return (node, draft) => {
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

function readServerName(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const name = stringOf(node);
  if (name.includes(" ")) {
    diagnostics.error(node, "server name cannot contain spaces");
    return;
  }
  draft.serverName = name === "" ? null : name;
}

/** Tags are converted to lower case and deduplicated. */
function readTags(node: ConfigNode, draft: Draft): void {
  const tags = stringsOf(node).map((tag) => tag.trim().toLowerCase());
  draft.serverTags = [...new Set([...draft.serverTags, ...tags.filter((tag) => tag !== "")])];
}

function readMetadata(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  draft.serverMetadata = { ...draft.serverMetadata, ...textsOf(node, diagnostics) };
}

function readFeatureFlags(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const flags = entriesOf(node, "a block of boolean flags").map((value) => [
    value.key,
    diagnostics.guard(() => booleanOf(value)),
  ]);
  draft.featureFlags = { ...draft.featureFlags, ...Object.fromEntries(flags) };
}
