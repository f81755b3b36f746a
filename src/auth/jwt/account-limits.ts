// Reads the JetStream limits of an account JWT: either one set of limits, or one tier per replica count.

import type {
  AccountJetStreamOptions,
  JetStreamLimitOptions,
} from "../../config/options/options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import type { ClaimDiagnostics } from "./claim-reader.ts";

const noneOfItsOwn: JetStreamLimitOptions = {
  maxMemory: 0,
  maxStore: 0,
  maxStreams: 0,
  maxConsumers: 0,
  maxAckPending: 0,
  memoryMaxStreamBytes: 0,
  storeMaxStreamBytes: 0,
  maxBytesRequired: false,
};

/** Returns null if JetStream is not enabled for the account. */
export function readJetStreamLimits(
  limits: JsonObject,
  traffic: string,
  diagnostics: ClaimDiagnostics,
): AccountJetStreamOptions | null {
  if (!["", "system", "owner"].includes(traffic)) {
    diagnostics.error(`unknown cluster traffic option: ${JSON.stringify(traffic.slice(0, 64))}`);
  }
  const clusterTraffic = traffic === "owner" ? "owner" : "system";
  const own = limitsIn(limits, diagnostics);
  const fields = new Fields(limits);
  const tiered = fields.object("tiered_limits") ?? {};
  const byName = new Fields(tiered);
  const tiers = Object.fromEntries(
    Object.keys(tiered).map((name) => [name, limitsIn(byName.object(name) ?? {}, diagnostics)]),
  );
  const problem = fields.problem ?? byName.problem;
  if (problem !== null) {
    diagnostics.error(problem);
  }
  if (Object.keys(tiers).length === 0) {
    return isAnything(own) ? { ...own, clusterTraffic } : null;
  }
  if (isAnything(own)) {
    diagnostics.error("JetStream Limits and tiered JetStream Limits are mutually exclusive");
  }
  return Object.values(tiers).some(isAnything) ? { ...noneOfItsOwn, clusterTraffic, tiers } : null;
}

function isAnything({ maxMemory, maxStore }: JetStreamLimitOptions): boolean {
  return maxMemory !== 0 || maxStore !== 0;
}

function limitsIn(object: JsonObject, diagnostics: ClaimDiagnostics): JetStreamLimitOptions {
  const fields = new Fields(object);
  const limitOf = (name: string): number => {
    const value = fields.limit(name, 0);
    return value > 0 ? value : -1;
  };
  const options: JetStreamLimitOptions = {
    maxMemory: fields.limit("mem_storage", 0),
    maxStore: fields.limit("disk_storage", 0),
    maxStreams: limitOf("streams"),
    maxConsumers: limitOf("consumer"),
    maxAckPending: limitOf("max_ack_pending"),
    memoryMaxStreamBytes: limitOf("mem_max_stream_bytes"),
    storeMaxStreamBytes: limitOf("disk_max_stream_bytes"),
    maxBytesRequired: fields.boolean("max_bytes_required", false),
  };
  if (fields.problem !== null) {
    diagnostics.error(fields.problem);
  }
  return options;
}
