// Exports JetStream's settings and limits, which the server derives from its configuration. Every
// server loads this file.

export { apiLevel, type EngineSettings } from "../engine-settings.ts";
export { maxStopHoldMillis } from "../failover/timing.ts";
export { type AccountUsageLimits, noAccountLimits, reservationError } from "../resources.ts";
export { defaultStreamSettings } from "../stream/stream-deps.ts";
