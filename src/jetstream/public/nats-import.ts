// Exports the steps that read a store of nats-server and write its streams into a Midge store.

export { decode, encode } from "../codec.ts";
export type { ClusterImport, ImportFiles } from "../nats-import/cluster-import.ts";
export type { ImportProblem } from "../nats-import/import-problem.ts";
export {
  describePeer,
  emptyInventory,
  inventoryCodec,
  namesByPeer,
} from "../nats-import/inventory.ts";
export { NatsCluster } from "../nats-import/nats-cluster.ts";
export { NatsStore, reportOn } from "../nats-import/nats-store.ts";
export {
  changesSince,
  type Fingerprint,
  fingerprintOf,
} from "../nats-import/store-fingerprint.ts";
export {
  readStreams,
  type StoreReadingDeps,
  type StoreSurvey,
  type StreamSummary,
  survey,
} from "../nats-import/store-reading.ts";
export type { StreamWriterDeps } from "../nats-import/stream-writer.ts";
