// Decodes an account's destination and sampling rate for the traces that a `traceparent` header requests.

import { goQuote } from "../../formats/go-quote.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import type { MessageTraceOptions } from "../options/options.ts";
import { type ConfigEntries, type ConfigNode, locationOf } from "../syntax/tree.ts";
import { type BlockKeys, readEntries, type Writable } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { percentOf, stringOf } from "./expect.ts";

/** Accepts a subject, which samples every message, or a block with dest and sampling. Null means no tracing. */
export function decodeMessageTrace(
  node: ConfigNode,
  key: string,
  diagnostics: Diagnostics,
): MessageTraceOptions | null {
  if (node.content.kind === "map") {
    return decodeBlock(node, node.content.entries, key, diagnostics);
  }
  const destination = decodeDestination(node, diagnostics);
  return destination === null ? null : { destination, sampling: 100 };
}

interface Reading {
  readonly destination: string | null;
  readonly sampling: number | null;
}

const keys: BlockKeys<Reading> = {
  dest: (reading, node, diagnostics) => {
    reading.destination = decodeDestination(node, diagnostics);
  },
  sampling: (reading, node, diagnostics) => {
    reading.sampling = diagnostics.guard(() => percentOf(node, 1));
  },
};

function decodeBlock(
  node: ConfigNode,
  entries: ConfigEntries,
  blockKey: string,
  diagnostics: Diagnostics,
): MessageTraceOptions | null {
  const reading: Writable<Reading> = { destination: null, sampling: null };
  const where = `parsing account message trace map/struct ${goQuote(blockKey)}`;
  readEntries(
    entries,
    keys,
    reading,
    diagnostics,
    (key) => `Unknown field ${goQuote(key)} ${where}`,
  );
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
