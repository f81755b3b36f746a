import { expect, test } from "bun:test";
import type { Connection } from "../../../src/broker/connection/connection.ts";
import type { SilentPeers } from "../../../src/broker/connection/silent-peers.ts";
import { PeerLiveness } from "../../../src/links/peer-liveness.ts";

test("a PING is due later if the full socket before it still accepts bytes", () => {
  const dueMillis = (hasAccepted: boolean): number => {
    const blockedState = { readBytes: hasAccepted ? 1 : 0, progressAt: 900 };
    const link = { lastInMillis: 0, roundTripMillis: 0, blockedState } as Connection;
    const liveness = new PeerLiveness({} as SilentPeers);
    liveness.add(link, "peer");
    return liveness.check(link, 0, 1000);
  };
  expect(dueMillis(true) - dueMillis(false)).toBe(900);
});
