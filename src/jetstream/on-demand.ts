// Loads the code of clustered JetStream, which a standalone server does not need (decision 0097).

export function loadEngineCluster(): typeof import("./control/engine-cluster.ts") {
  return require("./control/engine-cluster.ts");
}
