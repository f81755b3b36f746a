// Exports the embedding API, which runs complete servers inside a Bun program.

export type {
  BucketDefinition,
  ClusterMember,
  ConsumerDefinition,
  CreateClusterOptions,
  CreateServerOptions,
  Definitions,
  EmbeddedServer,
  InProcessConnection,
  JetStreamSettings,
  JetStreamWishes,
  LocalCluster,
  ObjectStoreDefinition,
  StreamDefinition,
  SystemUser,
  TlsFiles,
} from "../types/index.d.ts";
export { ServerError } from "./base/server-error.ts";
export { createServer } from "./embedded/embedded-server.ts";
export { createCluster } from "./embedded/local-cluster.ts";
