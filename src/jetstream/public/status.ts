// Exports the read-only views of accounts, streams, consumers and the cluster, for health checks,
// metrics and diagnostics.

export type {
  ApiAccount,
  ApiConsumer,
  ApiContext,
  ApiStream,
  StreamCatalog,
} from "../api/api-context.ts";
export type {
  AssignedStream,
  ClusterStatus,
  LostQuorum,
  ReplicationProgress,
  SharedHost,
} from "../api/cluster-status.ts";
export type { AssetFailure } from "../assets/account-deps.ts";
export { deadLetterSubjectOf } from "../consumer/config/dead-letter-config.ts";
export type { ConsumerPosition, ConsumerStatus } from "../consumer/consumer-status.ts";
export type { LimitUse } from "../consumer/limit-use.ts";
export { describeMissed, type MissedCounts, warnsOfMissed } from "../consumer/missed-messages.ts";
export type { BusyKey, KeyOrderStatus } from "../consumer/order/order-status.ts";
export type { AsideSize } from "../meta-group/aside-usage.ts";
export type { AsideData } from "../meta-group/diverged-data.ts";
export type { AwaitedServer, WantedStreams } from "../meta-group/stream-survey.ts";
export { storedMillisFrom } from "../store/message-reads.ts";
export type { MessageStore } from "../store/message-store.ts";
export type { DeletionStatus } from "../store/pending-deletions.ts";
export type { ScrubStatus } from "../store/scrubber.ts";
export type { IntegrityCounts } from "../store/store-integrity.ts";
export { remoteOnlyCount } from "../store/store-tier.ts";
export type { StoresStatus } from "../store/stores.ts";
export type { StreamConfig } from "../stream/config/stream-config.ts";
export { ignoredTierReason, tierConfigOf } from "../stream/config/tier-config.ts";
export type { SourceStatus } from "../stream/source/source-reader.ts";
export { otherCopyAdvice } from "../tier/upload/copy-watch.ts";
export type { TierStatus } from "../tier/upload/tier-status.ts";
