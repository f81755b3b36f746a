// Exports the entry server's side of failover, which linked servers run even without JetStream.

export type { HoldingDeps, Sender } from "../failover/hold/holding-deps.ts";
export { Holding } from "../failover/holding.ts";
export { watchLinkedPulls } from "../failover/pulls/unconfirmed-pulls.ts";
export { noEntry, unknownEntry } from "../stream/receiver-state.ts";
export type { StreamName } from "../stream/stream-name.ts";
