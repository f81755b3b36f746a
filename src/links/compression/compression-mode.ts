// Selects a link's compression mode from the modes that both servers advertise and, for s2_auto, from the round-trip time.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { CompressionMode, CompressionOptions } from "../../config/options/link-options.ts";

/** The mode used for writing. Each side chooses its own and can read all of them. */
export type WritingMode = "s2_uncompressed" | "s2_fast" | "s2_better" | "s2_best";

/** The negotiated mode. "not supported" means that the other server advertised none. */
export type AgreedMode = WritingMode | "off" | "not supported";

/** Ordered from least to most compression. */
const levels: readonly WritingMode[] = ["s2_uncompressed", "s2_fast", "s2_better", "s2_best"];

/** `advertised` is the other server's mode. An unknown mode is rejected. */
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
 * Each threshold is the highest round-trip time for its level; 0 skips the level. Above the last threshold the best level is
 * used, or that threshold's own level if there are fewer than three.
 */
export function modeByRoundTrip(
  roundTripMillis: number,
  { thresholdsMillis }: CompressionOptions,
): WritingMode {
  const found = thresholdsMillis.findIndex((max) => max > 0 && roundTripMillis <= max);
  const beyond = thresholdsMillis.length < 3 ? thresholdsMillis.length - 1 : levels.length - 1;
  return levels[found < 0 ? beyond : found] ?? "s2_best";
}
