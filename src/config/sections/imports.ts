// Decodes an account's stream and service imports, which may be mapped to different local subjects.

import type { Gradual } from "../../base/gradual.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { ImportOptions } from "../options/options.ts";
import { type ConfigEntries, type ConfigNode, valueUnder } from "../syntax/tree.ts";
import { type BlockKey, type BlockKeys, field, readEntries, type Writable } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, entriesOf, itemsOf, stringOf, stringOrNull } from "./expect.ts";

interface Source {
  readonly account: string;
  readonly subject: string;
}

interface Reading {
  stream: Source | null;
  service: Source | null;
  to: string | null;
  prefix: string | null;
  share: boolean;
  allowTrace: { readonly node: ConfigNode; readonly isAllowed: boolean } | null;
}

export function* decodeImports(
  node: ConfigNode,
  diagnostics: Diagnostics,
): Gradual<readonly ImportOptions[]> {
  const services = new Map<string, ImportOptions>();
  const imports = yield* diagnostics.guardEach(itemsOf(node, "a list of imports"), (item) => {
    const read = decodeImport(entriesOf(item, "a block with stream or service"), diagnostics);
    if (read?.kind !== "service") {
      return read;
    }
    // One local subject may import services from several accounts, but from each account only once.
    const which = JSON.stringify([read.account, localSubject(read)]);
    const same = services.get(which);
    if (same === undefined) {
      services.set(which, read);
      return read;
    }
    diagnostics.error(
      item,
      `Duplicate service import subject ${goQuote(localSubject(read))}, previously used in import for account ${goQuote(same.account)}, subject ${goQuote(same.subject)}`,
    );
    return null;
  });
  return imports.filter((one) => one !== null);
}

function localSubject(imported: ImportOptions): string {
  return imported.to ?? imported.subject;
}

/**
 * Returns null if the entry names neither a stream nor a service. nats-server also ignores such
 * entries.
 */
function decodeImport(entries: ConfigEntries, diagnostics: Diagnostics): ImportOptions | null {
  const reading: Reading = {
    stream: null,
    service: null,
    to: null,
    prefix: null,
    share: false,
    allowTrace: null,
  };
  readEntries(entries, keys, reading, diagnostics);
  const source = reading.stream ?? reading.service;
  if (source === null) {
    return null;
  }
  const isStream = reading.stream !== null;
  const both = valueUnder("to", entries) ?? valueUnder("prefix", entries);
  if (isStream && both !== undefined && reading.to !== null && reading.prefix !== null) {
    diagnostics.error(both, "Stream import can not have a 'prefix' and a 'to' property");
  }
  if (!isStream && reading.allowTrace !== null) {
    diagnostics.error(reading.allowTrace.node, "Detected allow_trace directive on a non-stream");
  }
  return {
    kind: isStream ? "stream" : "service",
    ...source,
    to: reading.to,
    prefix: isStream ? reading.prefix : null,
    share: !isStream && reading.share,
    allowTrace: isStream && (reading.allowTrace?.isAllowed ?? false),
  };
}

function sourceKey(kind: ImportOptions["kind"], other: ImportOptions["kind"]): BlockKey<Reading> {
  return (reading, node, diagnostics) => {
    if (reading[other] === null) {
      reading[kind] = decodeSource(node, diagnostics);
    } else {
      diagnostics.error(node, `Detected ${kind} but already saw a ${other}`);
    }
  };
}

const keys: BlockKeys<Reading> = {
  stream: sourceKey("stream", "service"),
  service: sourceKey("service", "stream"),
  prefix: field("prefix", stringOrNull),
  to: field("to", stringOrNull),
  share: field("share", booleanOf),
  allow_trace: field("allowTrace", (node) => ({ node, isAllowed: booleanOf(node) })),
};

const sourceKeys: BlockKeys<Source> = {
  account: field("account", stringOf),
  subject: field("subject", stringOf),
};

function decodeSource(node: ConfigNode, diagnostics: Diagnostics): Source | null {
  const source: Writable<Source> = { account: "", subject: "" };
  readEntries(entriesOf(node, "a block with account and subject"), sourceKeys, source, diagnostics);
  if (source.account === "" || source.subject === "") {
    diagnostics.error(node, "Expect an account name and a subject");
    return null;
  }
  return source;
}
