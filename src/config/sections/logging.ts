// Decodes the top-level keys for the log's level, format and destination.

import { parseSyslogAddress, syslogForm } from "../../formats/syslog-address.ts";
import type { LogOptions } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { WrongType } from "./diagnostics.ts";
import { type KeyReader, type KeyTable, named } from "./draft.ts";
import { booleanOf, choiceOf, integerOf, stringOrNull } from "./expect.ts";
import { wrongValue } from "./wrong-value.ts";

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

export const loggingKeys: KeyTable = {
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
