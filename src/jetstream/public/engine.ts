// Exports what the server needs to create, connect and restart the engine. Every server loads this
// file, so it has only the type of the engine itself, and on-demand.ts loads the code.

export type { Tenant } from "../assets/account-deps.ts";
export type { KeptStream } from "../assets/kept-streams.ts";
export { type AccountClient, nullAccountClient } from "../client/account-client.ts";
export type { ClusteredEngineDeps } from "../control/cluster-deps.ts";
export type { Engine } from "../engine.ts";
export { framesPrefix, messagesPrefix, SystemTransport } from "../meta-group/system-transport.ts";
export type { InspectionDeps } from "../permissions/entry-inspection.ts";
export { RemovalLog } from "../removal-log.ts";
export { isNatsServerStore, natsServerStoreProblem } from "../store/file/nats-server-store.ts";
export { hasSpaceAfter } from "../store/file/space-probe.ts";
export { SpaceWatch } from "../store/file/space-watch.ts";
export type { TieredStorage } from "../tier/tiered-storage.ts";
