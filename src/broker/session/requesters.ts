// Describes the client or leaf node that owns a slot, for account imports. Each connection has one
// immutable record, which is re-created only when it changes.

import type { Identity } from "../../auth/identity.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import { wallNanos } from "../connection/connection-record.ts";
import type { ConnectionRegistry, OpenClient } from "../connection/connection-registry.ts";
import type { Keepalive } from "../connection/keepalive.ts";
import type { Publisher, Requester, Requesters } from "../imports/request-info.ts";

interface Known {
  readonly requester: Requester;
  readonly of: OpenClient;
  readonly roundTripMillis: number;
  readonly identity: Identity | null;
}

export class SlotRequesters implements Requesters {
  readonly #connections: ConnectionRegistry;
  readonly #keepalive: Keepalive;
  readonly #known: Map<SlotIndex, Known> = new Map();

  constructor(connections: ConnectionRegistry, keepalive: Keepalive) {
    this.#connections = connections;
    this.#keepalive = keepalive;
  }

  requesterOf(slot: SlotIndex): Requester | null {
    const of = this.#connections.clientAt(slot);
    if (of === undefined) {
      const session = this.#connections.at(slot)?.session;
      return session?.kind === "leafnode" ? session.requester : null;
    }
    const { roundTripMillis } = of.connection;
    const { identity } = of.session;
    const known = this.#known.get(slot);
    if (
      known !== undefined &&
      known.of === of &&
      known.roundTripMillis === roundTripMillis &&
      known.identity === identity
    ) {
      return known.requester;
    }
    const requester = describe(of);
    this.#known.set(slot, { requester, of, roundTripMillis, identity });
    return requester;
  }

  publisherOf(slot: SlotIndex, subject: string): Publisher {
    const client = this.#connections.clientAt(slot)?.session;
    if (client !== undefined) {
      return client.permissionSet?.permissions.mayPublish(subject) === false
        ? "answerer"
        : "client";
    }
    const session = this.#connections.at(slot)?.session;
    return session?.kind === "leafnode" && session.mayOnlyRespond(subject) ? "answerer" : "server";
  }

  wantRtt(slot: SlotIndex): void {
    const client = this.#connections.clientAt(slot);
    if (client?.session.kind === "client" && client.connection.pingsOut === 0) {
      this.#keepalive.ping(client.connection);
    }
  }

  forget(slot: SlotIndex): void {
    this.#known.delete(slot);
  }
}

function describe({ connection, session }: OpenClient): Requester {
  const { name, language, version, user, account } = session.details;
  const { origin } = connection;
  return {
    account,
    rttNanos: Math.max(0, Math.round(connection.roundTripMillis * 1_000_000)),
    startNanos: wallNanos(connection.startWallMillis),
    host:
      connection.kind === "in-process" && !(origin?.httpGateway || origin?.dashboard)
        ? ""
        : connection.host,
    cid: connection.cid,
    user,
    name,
    lang: language,
    version,
    identity: session.identity,
    kind: "Client",
    clientType: session.kind === "mqtt" ? "mqtt" : "nats",
  };
}
