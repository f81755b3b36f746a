// Checks for servers whose clock, or whose access to the bucket, differs from that of the others.

import { describeClockOffset } from "../../replication/clock-fitness.ts";
import type { Finding } from "./diagnostic.ts";

/** `offsetMillis` is how far the server's clock is ahead of the majority's. */
export function wrongClock(server: string, offsetMillis: number): Finding {
  return {
    check: "clock_skew",
    severity: "error",
    subject: `server '${server}'`,
    problem: `its clock is ${describeClockOffset(offsetMillis)} a majority of the servers`,
    advice: "synchronize its clock, for example with NTP; no restart is needed",
  };
}

export function unconfirmedClock(server: string, aheadMillis: number): Finding {
  return {
    check: "clock_skew",
    severity: "error",
    subject: `server '${server}'`,
    problem: `its clock is ${describeClockOffset(aheadMillis)} another server's, and no majority agrees on the time`,
    advice:
      "synchronize the clocks of all servers, for example with NTP; until then, expiry follows the clock that is furthest behind, and schedules and pauses follow each server's own",
  };
}

export function unreachedBucket(server: string): Finding {
  return {
    check: "tier_unavailable",
    severity: "warning",
    subject: `server '${server}'`,
    problem: "it cannot reach the bucket, and leaves its leaderships to the servers that can",
    advice: "check its network, its clock, and the endpoint and credentials in tiered_storage",
  };
}
