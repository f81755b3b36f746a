// Decodes the top level of the configuration: it reads the keys for the log, dispatches the other
// keys to their decoders, and rejects unknown and unsupported keys.

import type { Gradual } from "../../base/gradual.ts";
import { parseSyslogAddress, syslogForm } from "../../formats/syslog-address.ts";
import type { LogOptions } from "../options/options.ts";
import { serverKeys } from "../options/server-options.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import { readAccounts } from "./accounts.ts";
import { readAuthorization } from "./authorization.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  decodersOf,
  type LongBlockKeys,
  readLongBlock,
  section,
} from "./block-keys.ts";
import { readCluster } from "./cluster.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import { type Draft, newDraft } from "./draft.ts";
import { booleanOf, choiceOf, integerOf, stringOrNull } from "./expect.ts";
import { readGateway } from "./gateway.ts";
import { readHttpGateway } from "./http-gateway.ts";
import { readJetStream, readStoreDir } from "./jetstream.ts";
import { readLeafnodes } from "./leafnodes.ts";
import { decodeMappings } from "./mappings.ts";
import { readMqtt } from "./mqtt.ts";
import { networkKeys, readProxies } from "./network.ts";
import { decodeOidc } from "./oidc.ts";
import { operatorModeKeys } from "./operator-mode.ts";
import { decodeServerRateLimit } from "./rate-limit.ts";
import { noProfiler } from "./unsupported.ts";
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
  ...decodersOf(serverKeys),
  rate_limit: section("rateLimits", decodeServerRateLimit),
  ...aliases("prof_port prof_block_rate", (_draft, node, diagnostics) => {
    if (integerOf(node) !== 0) {
      diagnostics.noEffect(node, noProfiler);
    }
  }),
  ...aliases("mappings maps", (draft, node, diagnostics) => {
    draft.mappings = [...draft.mappings, ...decodeMappings(node, diagnostics)];
  }),
  proxies: readProxies,
  ...operatorModeKeys,
  oidc: section("oidc", decodeOidc),
  ...aliases("websocket ws", readWebsocket),
  mqtt: readMqtt,
  http_gateway: readHttpGateway,
  cluster: readCluster,
  gateway: readGateway,
  ...aliases("leafnodes leaf", readLeafnodes),
  jetstream: readJetStream,
  ...aliases("store_dir storedir", readStoreDir),
};

const keys: LongBlockKeys<Draft> = {
  ...readers,
  accounts: readAccounts,
  authorization: readAuthorization,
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
