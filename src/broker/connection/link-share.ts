// Counts the traffic, slow consumers and stale connections of links to other servers; the rest of
// the server's totals belongs to clients. A slot's counters are lost when it closes, so those of
// closed links are accumulated here.

import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric, TrafficCounters } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Link } from "../session/session.ts";
import type { MessageCount } from "./connection-record.ts";
import type { OpenConnection } from "./connection-registry.ts";

export type LinkCounts = Readonly<Record<Link["kind"], number>>;

export interface LinkShare {
  readonly received: MessageCount;
  readonly sent: MessageCount;
  readonly slow: LinkCounts;
  readonly stale: LinkCounts;
}

const none: LinkCounts = { route: 0, gateway: 0, leafnode: 0 };

export class LinkShares {
  readonly #fabric: Fabric;
  #slow: LinkCounts = none;
  #stale: LinkCounts = none;
  readonly #closed: { received: MessageCount; sent: MessageCount } = {
    received: { messages: 0, bytes: 0 },
    sent: { messages: 0, bytes: 0 },
  };

  constructor(fabric: Fabric) {
    this.#fabric = fabric;
  }

  get stale(): LinkCounts {
    return this.#stale;
  }

  noteSlow({ session }: OpenConnection): void {
    if ("remoteName" in session) {
      this.#slow = { ...this.#slow, [session.kind]: this.#slow[session.kind] + 1 };
    }
  }

  /** Must be called while the slot is still open. */
  noteClosing({ session, connection }: OpenConnection, reason: ClosedReason): void {
    if ("remoteName" in session) {
      if (reason === closedReason.staleConnection) {
        this.#stale = { ...this.#stale, [session.kind]: this.#stale[session.kind] + 1 };
      }
      Object.assign(
        this.#closed,
        withTraffic(this.#closed, this.#fabric.slotCounters(connection.slot)),
      );
    }
  }

  of(open: Iterable<OpenConnection>): LinkShare {
    const slots: SlotIndex[] = [];
    for (const { session, connection } of open) {
      if ("remoteName" in session) {
        slots.push(connection.slot);
      }
    }
    const { received, sent } = withTraffic(this.#closed, this.#fabric.trafficOf(slots));
    return { received, sent, slow: this.#slow, stale: this.#stale };
  }
}

export const noTraffic: Pick<LinkShare, "received" | "sent"> = {
  received: { messages: 0, bytes: 0 },
  sent: { messages: 0, bytes: 0 },
};

export function withTraffic(
  { received, sent }: Pick<LinkShare, "received" | "sent">,
  counters: TrafficCounters,
): Pick<LinkShare, "received" | "sent"> {
  return {
    received: {
      messages: received.messages + counters.inMessages,
      bytes: received.bytes + counters.inBytes,
    },
    sent: {
      messages: sent.messages + counters.outMessages,
      bytes: sent.bytes + counters.outBytes,
    },
  };
}
