// Builds long lists of subject patterns that do not overlap, and counts the work of comparing them.

import { spyOn } from "bun:test";
import { OverlapBudget } from "../../src/subjects/overlap-budget.ts";

type Shape = (count: number, suffix?: string) => string[];

function listOf(count: number, patternAt: (index: number) => string): string[] {
  return Array.from({ length: count }, (_, index) => patternAt(index));
}

/**
 * Every pattern of one half is compatible with every pattern of the other, up to its last token.
 */
export const crossed: Shape = (count, suffix = "") =>
  listOf(count, (at) => (at % 2 === 0 ? `z.${at}.*.r${suffix}` : `z.*.${at}.q${suffix}`));

/** Lists of two calls overlap only if they have the same suffix. */
export const shapes: Readonly<Record<string, Shape>> = {
  crossed,
  literals: (count, suffix = "") => listOf(count, (at) => `z.${at}.x${suffix}`),
  tails: (count, suffix = "") => crossed(count, suffix).map((pattern) => `${pattern}.>`),
  "leading wildcards": (count, suffix = "") =>
    crossed(count, suffix).map((pattern) => pattern.slice(2)),
  "one literal in four places": (count, suffix = "") =>
    listOf(count, (at) => {
      const tokens = listOf(4, (index) => (index === at % 4 ? `${at}` : "*"));
      return `z.${tokens.join(".")}.k${at % 4}${suffix}`;
    }),
};

/** Almost every pattern has its own arrangement of wildcards in 20 tokens. */
export const tangled: Shape = (count, suffix = "") =>
  listOf(count, (at) => {
    const digest = new Bun.CryptoHasher("sha1").update(`${at}`).digest();
    return `z.${listOf(20, (index) => "ab**"[(digest[index] ?? 0) % 4] ?? "").join(".")}.${at}${suffix}`;
  });

/** Returns the steps that all overlap checks take during `work`. */
export function stepsOf(work: () => void): number {
  const spend = spyOn(OverlapBudget.prototype, "spend");
  try {
    work();
    return spend.mock.calls.reduce((sum, [steps]) => sum + steps, 0);
  } finally {
    spend.mockRestore();
  }
}
