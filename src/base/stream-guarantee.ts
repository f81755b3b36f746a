// Names the guarantees that the server's configuration can require of a stream.

export const streamGuarantees = [
  "linearizable_reads",
  "recent_reads",
  "synced_writes",
  "tiered_storage",
] as const;

export type StreamGuarantee = (typeof streamGuarantees)[number];

export interface GuaranteeRule {
  /** Null means every account. */
  readonly account: string | null;
  /** Stream names. One that ends in `*` is a prefix. */
  readonly streams: readonly string[];
  readonly guarantees: readonly StreamGuarantee[];
}
