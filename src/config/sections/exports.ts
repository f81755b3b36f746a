// Decodes an account's stream and service exports.

import type { Gradual } from "../../base/gradual.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { ExportOptions, LatencyOptions } from "../options/options.ts";
import { type ConfigEntries, type ConfigNode, valueUnder } from "../syntax/tree.ts";
import { aliases, type BlockKeys, field, readEntries } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import {
  booleanOf,
  choiceOf,
  entriesOf,
  exactDurationOf,
  formatValue,
  integerOf,
  itemsOf,
  percentOf,
  stringOf,
} from "./expect.ts";

const responseTypes = {
  single: "single",
  singleton: "single",
  stream: "stream",
  chunk: "chunked",
  chunked: "chunked",
} as const;

/**
 * A partly decoded export. Service-only settings keep their nodes, so that an error can report
 * their location.
 */
interface Reading {
  stream: string | null;
  service: string | null;
  accounts: readonly string[];
  accountTokenPosition: number;
  response: { readonly node: ConfigNode; readonly type: ExportOptions["responseType"] } | null;
  threshold: { readonly node: ConfigNode; readonly millis: number } | null;
  latency: { readonly node: ConfigNode; readonly options: LatencyOptions | null } | null;
  allowTrace: { readonly node: ConfigNode; readonly isAllowed: boolean } | null;
}

export function* decodeExports(
  node: ConfigNode,
  diagnostics: Diagnostics,
): Gradual<readonly ExportOptions[]> {
  const exports = yield* diagnostics.guardEach(itemsOf(node, "a list of exports"), (item) =>
    decodeExport(entriesOf(item, "a block with stream or service"), diagnostics),
  );
  return exports.filter((one) => one !== null);
}

/**
 * Returns null if the entry names neither a stream nor a service. nats-server also ignores such
 * entries.
 */
function decodeExport(entries: ConfigEntries, diagnostics: Diagnostics): ExportOptions | null {
  const reading: Reading = {
    stream: null,
    service: null,
    accounts: [],
    accountTokenPosition: 0,
    response: null,
    threshold: null,
    latency: null,
    allowTrace: null,
  };
  readEntries(entries, keys, reading, diagnostics);
  if (reading.stream !== null) {
    refuseServiceParts(reading, diagnostics);
  }
  const subject = reading.stream ?? reading.service;
  if (subject === null) {
    return null;
  }
  const threshold = reading.threshold?.millis ?? 0;
  return {
    kind: reading.stream === null ? "service" : "stream",
    subject,
    accounts: reading.accounts,
    accountTokenPosition: reading.accountTokenPosition,
    responseType: reading.response?.type ?? "single",
    thresholdMillis: threshold === 0 ? null : threshold,
    latency: reading.latency?.options ?? null,
    allowTrace: reading.allowTrace?.isAllowed ?? false,
  };
}

const keys: BlockKeys<Reading> = {
  stream: (reading, node, diagnostics) => readSubject(reading, "stream", node, diagnostics),
  service: (reading, node, diagnostics) => readSubject(reading, "service", node, diagnostics),
  ...aliases("response response_type", readResponseType),
  ...aliases("threshold response_threshold response_max_time response_time", readThreshold),
  accounts: field("accounts", (node) => itemsOf(node).map((item) => stringOf(item))),
  latency: (reading, node, diagnostics) => {
    reading.latency = { node, options: decodeLatency(node, diagnostics) };
  },
  account_token_position: field("accountTokenPosition", integerOf),
  allow_trace: field("allowTrace", (node) => ({ node, isAllowed: booleanOf(node) })),
};

function readSubject(
  reading: Reading,
  kind: "stream" | "service",
  node: ConfigNode,
  diagnostics: Diagnostics,
): void {
  const other = kind === "stream" ? "service" : "stream";
  if (reading[other] !== null) {
    diagnostics.error(
      node,
      `Detected ${kind} ${goQuote(formatValue(node))} but already saw a ${other}`,
    );
    return;
  }
  reading[kind] = stringOf(node);
}

function readResponseType(reading: Reading, node: ConfigNode, diagnostics: Diagnostics): void {
  if (reading.response !== null) {
    diagnostics.error(node, "Duplicate response type definition");
    return;
  }
  const word = choiceOf(node, ["single", "stream", "chunked", "singleton", "chunk"]);
  reading.response = { node, type: responseTypes[word] };
}

function readThreshold(reading: Reading, node: ConfigNode, diagnostics: Diagnostics): void {
  if (reading.threshold !== null) {
    diagnostics.error(node, "Duplicate response threshold detected");
    return;
  }
  reading.threshold = { node, millis: exactDurationOf(node) };
}

function refuseServiceParts(reading: Reading, diagnostics: Diagnostics): void {
  for (const part of [reading.response, reading.threshold]) {
    if (part !== null) {
      diagnostics.error(part.node, "Detected response directive on non-service");
    }
  }
  if (reading.latency !== null) {
    diagnostics.error(reading.latency.node, "Detected latency directive on non-service");
  }
  if (reading.allowTrace !== null) {
    diagnostics.error(reading.allowTrace.node, "Detected allow_trace directive on non-service");
  }
}

/** Accepts a subject, which samples every request, or a block with sampling and subject. */
function decodeLatency(node: ConfigNode, diagnostics: Diagnostics): LatencyOptions | null {
  if (node.content.kind !== "map") {
    return { sampling: 100, subject: stringOf(node) };
  }
  const samplingNode = valueUnder("sampling", node.content.entries);
  const sampling = samplingNode === undefined ? 100 : samplingOf(samplingNode);
  const subject = valueUnder("subject", node.content.entries);
  if (subject === undefined) {
    diagnostics.error(node, "Latency subject required, but missing");
    return null;
  }
  return { sampling, subject: stringOf(subject) };
}

function samplingOf(node: ConfigNode): LatencyOptions["sampling"] {
  const isHeaders =
    node.content.kind === "string" && node.content.text.trim().toLowerCase() === "headers";
  return isHeaders ? "headers" : percentOf(node, 1, '"headers" or a percentage from 1 to 100');
}
