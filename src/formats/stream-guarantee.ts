// Names the guarantees that the server's configuration can require of a stream.

import { settingsOf } from "./metadata-settings.ts";

export const streamGuarantees: readonly string[] = [
  ...new Set(settingsOf("stream").flatMap(({ guarantee }) => guarantee ?? [])),
];

export interface GuaranteeRule {
  /** Null means every account. */
  readonly account: string | null;
  /** Stream names. One that ends in `*` is a prefix. */
  readonly streams: readonly string[];
  /** Names from `streamGuarantees`. */
  readonly guarantees: readonly string[];
}
