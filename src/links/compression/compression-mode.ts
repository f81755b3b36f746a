// Which compression two servers agree on, by what each says of itself, and how much effort a round trip is worth.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { CompressionMode, CompressionOptions } from "../../config/options/link-options.ts";

/** How lines are written. Each side chooses for itself, and reads whatever comes. */
export type WritingMode = "s2_uncompressed" | "s2_fast" | "s2_better" | "s2_best";

/** What is agreed on. "not supported": the other server says nothing of it. */
export type AgreedMode = WritingMode | "off" | "not supported";

/** From the least to the most effort. */
const levels: readonly WritingMode[] = ["s2_uncompressed", "s2_fast", "s2_better", "s2_best"];

/** `told` is what the other server says; one that uses a word we do not know is refused. */
export function selectCompression(
  own: CompressionMode,
  advertised: string,
): Result<AgreedMode | "s2_auto", string> {
  if (advertised === "" || advertised === "not supported") {
    return accepted("not supported");
  }
  if (own === "off" || advertised === "off") {
    return accepted("off");
  }
  const asked = [...levels, "s2_auto" as const].find((mode) => mode === advertised);
  if (asked === undefined && advertised !== "accept") {
    return refused(`unsupported route compression mode "${advertised}"`);
  }
  if (own !== "accept") {
    return accepted(own);
  }
  return accepted(asked === "s2_auto" ? "s2_fast" : (asked ?? "off"));
}

/**
 * Each threshold is the longest round trip for its level, 0 leaves a level out. Beyond the last it is the most effort, or
 * that of the last when there are fewer than three.
 */
export function modeByRoundTrip(
  roundTripMillis: number,
  { thresholdsMillis }: CompressionOptions,
): WritingMode {
  const found = thresholdsMillis.findIndex((max) => max > 0 && roundTripMillis <= max);
  const beyond = thresholdsMillis.length < 3 ? thresholdsMillis.length - 1 : levels.length - 1;
  return levels[found < 0 ? beyond : found] ?? "s2_best";
}
