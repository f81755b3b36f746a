// Loads the code of optional features when they are first used: at startup, in a reload or for a
// request (decision 0097). Loading is synchronous, like every other state change. Code that all
// servers load may import only types from these files.

import { loadEntryInspection, loadRedirectedRequests } from "../jetstream/public/on-demand.ts";

/** Loads the code that a client's request can need in any configuration. */
export function loadRequestCode(): void {
  loadMonitorPages();
  loadLoadChecks();
  loadEntryInspection();
  loadRedirectedRequests();
}

export function loadDashboard(): typeof import("../dashboard/dashboard.ts") {
  return require("../dashboard/dashboard.ts");
}

export function loadClusterQueries(): typeof import("../dashboard/cluster/cluster-queries.ts") {
  return require("../dashboard/cluster/cluster-queries.ts");
}

export function loadDefinitionsReader(): typeof import("../definitions/read-definitions.ts") {
  return require("../definitions/read-definitions.ts");
}

export function loadDefinitionsExport(): typeof import("../definitions/export-definitions.ts") {
  return require("../definitions/export-definitions.ts");
}

export function loadDefinitionsService(): typeof import("./definitions-service.ts") {
  return require("./definitions-service.ts");
}

export function loadMqttBroker(): typeof import("../mqtt/mqtt-broker.ts") {
  return require("../mqtt/mqtt-broker.ts");
}

export function loadOperatorMode(): typeof import("../resolver/operator-mode.ts") {
  return require("../resolver/operator-mode.ts");
}

export function loadStoreImport(): typeof import("./store-import.ts") {
  return require("./store-import.ts");
}

export function loadStores(): typeof import("./jetstream-stores.ts") {
  return require("./jetstream-stores.ts");
}

export function loadImportDirectory(): typeof import("./import-directory.ts") {
  return require("./import-directory.ts");
}

export function loadGatewayMesh(): typeof import("../links/gateway/gateway-mesh.ts") {
  return require("../links/gateway/gateway-mesh.ts");
}

export function loadWebsocketListener(): typeof import("../websocket/websocket-listener.ts") {
  return require("../websocket/websocket-listener.ts");
}

export function loadMonitorServer(): typeof import("../monitor/monitor-server.ts") {
  return require("../monitor/monitor-server.ts");
}

export function loadMonitorPages(): typeof import("../monitor/page-source.ts") {
  return require("../monitor/page-source.ts");
}

export function loadLoadChecks(): typeof import("../monitor/diagnosis/load-checks.ts") {
  return require("../monitor/diagnosis/load-checks.ts");
}

export function loadLoadMetrics(): typeof import("../monitor/metrics/load-metrics.ts") {
  return require("../monitor/metrics/load-metrics.ts");
}

export function loadLocalDiagnosis(): typeof import("../monitor/diagnosis/local-diagnosis.ts") {
  return require("../monitor/diagnosis/local-diagnosis.ts");
}
