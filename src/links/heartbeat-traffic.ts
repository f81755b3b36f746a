// Recognises a route that carries only a few small messages in each direction, such as Raft
// heartbeats. They prove to both ends that the peer is alive and cannot form a backlog, so the
// route needs no probes.

import type { SlotCounters } from "../wasm/fabric.ts";

/** A route with more traffic than this between two checks is probed. */
const maxHeartbeatMessages = 16;
const maxHeartbeatBytes = 4 * 1024;

/** Compares the counters of two consecutive checks. */
export function isHeartbeatTraffic(before: SlotCounters, now: SlotCounters): boolean {
  const received = now.inMessages - before.inMessages;
  const sent = now.outMessages - before.outMessages;
  const bytes = now.inBytes - before.inBytes + (now.outBytes - before.outBytes) + now.pendingBytes;
  return (
    received > 0 &&
    sent > 0 &&
    received + sent <= maxHeartbeatMessages &&
    bytes <= maxHeartbeatBytes
  );
}
