// Defines the units in which configurations show durations, which the API has in nanoseconds.

export const nanosPerUnit: Readonly<Record<string, bigint>> = {
  d: 86_400_000_000_000n,
  h: 3_600_000_000_000n,
  m: 60_000_000_000n,
  s: 1_000_000_000n,
  ms: 1_000_000n,
  ns: 1n,
};

/** Formats a JSON number of nanoseconds exactly, in the largest unit that divides it. */
export function durationText(value: unknown): string {
  const nanos = BigInt(JSON.stringify(value));
  const [unit = "ns", size = 1n] =
    Object.entries(nanosPerUnit).find(([, one]) => nanos % one === 0n) ?? [];
  return `${nanos / size}${unit}`;
}
