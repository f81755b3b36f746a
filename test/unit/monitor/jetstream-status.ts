// Provides sample JetStream status for the tests of monitoring endpoints.

import type { JetStreamStats } from "../../../src/system/jetstream-stats.ts";

export const jetStreamStats: JetStreamStats = {
  maxMemory: 1000,
  maxStore: 2000,
  storeDirectory: "/var/js",
  diskWaits: { waiters: 0, waits: 0, waitMillis: 0, maxWaitMillis: 0 },
  syncIntervalMillis: 0,
  domain: "hub",
  uniqueTag: "",
  isStrict: true,
  isDynamic: false,
  memory: 0,
  storage: 33,
  reservedMemory: 0,
  reservedStorage: 500,
  accounts: 2,
  replicated: 0,
  metaGroup: null,
  api: { level: 4, total: 7, errors: 1, inflight: 0 },
  limits: {
    maxRequestBatch: 0,
    defaultMaxConsumers: 0,
    maxAckPending: 5,
    maxHaAssets: 0,
    duplicateWindowMillis: 1000,
    batch: { maxInflightPerStream: 0, maxInflightTotal: 0, maxMessages: 0, timeoutMillis: 0 },
  },
};
