// Decodes the compression setting of a link: a mode name, a boolean, or a block with round-trip
// time thresholds.

import {
  type CompressionMode,
  type CompressionOptions,
  defaultThresholdsMillis,
} from "../options/link-options.ts";
import { formatDuration } from "../syntax/quantity.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKeys, readEntries, section } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { exactDurationOf, itemsOf } from "./expect.ts";

const maxThresholds = 4;
const modes: Readonly<Record<string, CompressionMode | "on">> = {
  on: "on",
  enabled: "on",
  true: "on",
  off: "off",
  disabled: "off",
  false: "off",
  not_supported: "off",
  "not supported": "off",
  accept: "accept",
  auto: "s2_auto",
  s2_auto: "s2_auto",
  fast: "s2_fast",
  s2_fast: "s2_fast",
  better: "s2_better",
  s2_better: "s2_better",
  best: "s2_best",
  s2_best: "s2_best",
};

interface Reading {
  readonly on: CompressionMode;
  mode: CompressionMode | null;
  thresholds: readonly number[];
}

const keys: BlockKeys<Reading> = {
  mode: (reading, node, diagnostics) => {
    reading.mode = modeOf(node, reading.on, diagnostics);
  },
  ...aliases("rtt_thresholds thresholds rtts rtt", section("thresholds", thresholdsOf)),
};

/** `on` is the mode that true selects. Returns null if no mode is given or the mode is invalid. */
export function decodeCompression(
  node: ConfigNode,
  on: CompressionMode,
  diagnostics: Diagnostics,
): CompressionOptions | null {
  const reading: Reading = { on, mode: null, thresholds: defaultThresholdsMillis };
  const { mode, thresholds } =
    node.content.kind === "map"
      ? readEntries(node.content.entries, keys, reading, diagnostics)
      : { ...reading, mode: modeOf(node, on, diagnostics) };
  return mode && { mode, thresholdsMillis: mode === "s2_auto" ? thresholds : [] };
}

function modeOf(
  node: ConfigNode,
  on: CompressionMode,
  diagnostics: Diagnostics,
): CompressionMode | null {
  const { content } = node;
  const word = content.kind === "boolean" ? String(content.value) : "";
  const text = content.kind === "string" ? content.text.toLowerCase() : word;
  if (content.kind === "string" && text === "") {
    return null;
  }
  const mode = Object.hasOwn(modes, text) ? modes[text] : undefined;
  if (mode === undefined) {
    diagnostics.wrongValue(node, "true, false, accept, auto, fast, better or best");
    return null;
  }
  return mode === "on" ? on : mode;
}

/** A threshold of 0, at any position, skips that compression level. */
function thresholdsOf(node: ConfigNode, diagnostics: Diagnostics): readonly number[] {
  const items = itemsOf(node, 'a list of durations like "10ms"');
  const thresholds = items.map((item) => Math.max(0, exactDurationOf(item)));
  const given = thresholds.filter((millis) => millis > 0);
  const formatted = `[${thresholds.map(formatDuration).join(" ")}]`;
  const used = thresholds.slice(0, thresholds.findLastIndex((millis) => millis > 0) + 1);
  if (given.some((millis, at) => millis < (given[at - 1] ?? 0))) {
    diagnostics.error(node, `RTT threshold values ${formatted} should be in ascending order`);
  } else if (used.length > maxThresholds) {
    diagnostics.error(
      node,
      `at most ${maxThresholds} RTT thresholds are allowed, got ${formatted}`,
    );
  } else if (used.length === 0 && items.length > 0) {
    diagnostics.error(node, "at least one RTT threshold must be above 0");
  }
  return used.length === 0 ? defaultThresholdsMillis : used;
}
