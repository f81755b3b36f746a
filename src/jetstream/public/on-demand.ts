// Loads the parts of JetStream that a server may never need, when it first uses them (decision
// 0097).

export function loadEngine(): typeof import("../engine.ts") {
  return require("../engine.ts");
}

export function loadTieredStorage(): typeof import("../tier/tiered-storage.ts") {
  return require("../tier/tiered-storage.ts");
}

export function loadClusterImport(): typeof import("../nats-import/cluster-import.ts") {
  return require("../nats-import/cluster-import.ts");
}

export function loadUnjoinedStore(): typeof import("../meta-group/unjoined-store.ts") {
  return require("../meta-group/unjoined-store.ts");
}

export function loadEntryInspection(): typeof import("../permissions/entry-inspection.ts") {
  return require("../permissions/entry-inspection.ts");
}

export function loadRedirectedRequests(): typeof import("../permissions/redirected-requests.ts") {
  return require("../permissions/redirected-requests.ts");
}
