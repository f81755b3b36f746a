// Reads the status of an ordered consumer from consumer info, as a client would.

import type {
  BusyKey,
  KeyOrderStatus,
} from "../../../src/jetstream/consumer/order/order-status.ts";

/**
 * Reads the status from the metadata of consumer info. Returns null if ordering is not in force.
 */
export function keyOrderStatusOf(
  metadata: Readonly<Record<string, unknown>>,
): KeyOrderStatus | null {
  if (metadata["midge.order.status"] !== "active") {
    return null;
  }
  return {
    keysInFlight: countOf(metadata["midge.order.keys_in_flight"]),
    backlogged: countOf(metadata["midge.order.held"]),
    blockedKeys: countOf(metadata["midge.order.blocked_keys"]),
    limit: textOf(metadata["midge.order.limit"]),
    longestBlocked: listIn(textOf(metadata["midge.order.longest_blocked"])).map(busyKeyOf),
  };
}

function listIn(json: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(json);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}

function busyKeyOf(value: unknown): BusyKey {
  const fields = new Map<string, unknown>(Object.entries(value ?? {}));
  const state = fields.get("state");
  return {
    key: textOf(fields.get("key")),
    sequence: countOf(fields.get("seq")),
    state: state === "blocked" || state === "dead_letter" ? state : "in_flight",
    deliveries: countOf(fields.get("deliveries")),
    backlogged: countOf(fields.get("held")),
    seconds: countOf(fields.get("seconds")),
    ackSubject: textOf(fields.get("ack_subject")),
  };
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function countOf(value: unknown): number {
  return typeof value === "number" ? value : Number(textOf(value)) || 0;
}
