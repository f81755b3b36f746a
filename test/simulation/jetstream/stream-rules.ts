// Lists the limits and retention policies from which each simulated run picks one set.

export type Retention = "limits" | "workqueue" | "interest";

/** -1 means unlimited. */
export interface StreamRules {
  /** A memory stream is lost when the process ends. */
  readonly storage: "file" | "memory";
  readonly retention: Retention;
  readonly discard: "old" | "new";
  readonly maxMessages: number;
  readonly maxPerSubject: number;
  readonly maxBytes: number;
  readonly maxAgeMillis: number;
}

const plainRules: StreamRules = {
  storage: "file",
  retention: "limits",
  discard: "old",
  maxMessages: -1,
  maxPerSubject: -1,
  maxBytes: -1,
  maxAgeMillis: -1,
};

export const rulesOfRuns: readonly StreamRules[] = [
  plainRules,
  { ...plainRules, maxMessages: 50 },
  { ...plainRules, maxPerSubject: 20 },
  { ...plainRules, maxBytes: 60_000 },
  { ...plainRules, maxAgeMillis: 4000 },
  { ...plainRules, retention: "workqueue" },
  { ...plainRules, retention: "workqueue", discard: "new", maxMessages: 40 },
  { ...plainRules, retention: "workqueue", discard: "new", maxBytes: 60_000 },
  { ...plainRules, retention: "interest" },
  { ...plainRules, retention: "interest", maxMessages: 100 },
  { ...plainRules, storage: "memory", maxPerSubject: 20 },
  { ...plainRules, storage: "memory", maxBytes: 60_000 },
  { ...plainRules, storage: "memory", retention: "workqueue", discard: "new", maxMessages: 40 },
  { ...plainRules, storage: "memory", retention: "interest" },
];
