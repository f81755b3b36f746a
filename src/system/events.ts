// Publishes system events for client connects, disconnects and authentication failures, and for
// this server's lame duck mode and shutdown.

import { microsOfNanos } from "../base/time-units.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
} from "../broker/connection/connection-record.ts";
import type { ConnectionListener } from "../broker/connection/connection-registry.ts";
import { goJson, omitEmpty } from "../formats/go-json.ts";
import { goTimeOfMicros } from "../formats/go-time.ts";
import { accountField } from "../protocol/account-field.ts";
import { type AccountCounts, countOf } from "./account-counts.ts";
import type { SystemParts } from "./replies.ts";

const connectType = "io.nats.server.advisory.v1.client_connect";
const calloutErrorSubject = "$SYS.ACCOUNT.CLIENT.AUTH.ERR";
const disconnectType = "io.nats.server.advisory.v1.client_disconnect";

type EventChannel = Pick<SystemParts["channel"], "publish" | "hasInterest">;

export interface EventDeps extends Pick<SystemParts, "channel" | "stamps" | "ids" | "clock"> {
  readonly counts: AccountCounts;
  readonly serverId: string;
  /** Publishes in another account. Null if there is no such account. */
  readonly channelOf: (account: string) => EventChannel | null;
}

const micro = 1000;
const milli = 1_000_000;

export class SystemEvents implements ConnectionListener {
  readonly #deps: EventDeps;

  constructor(deps: EventDeps) {
    this.#deps = deps;
  }

  /** Called when a connection has authenticated and is counted in its account. */
  onConnected(connection: ConnectionRecord): void {
    const { channel, counts } = this.#deps;
    counts.announceChange(connection.account);
    const subject = `$SYS.ACCOUNT.${accountField(connection.account)}.CONNECT`;
    if (channel.hasInterest(subject)) {
      const head = this.#head(connectType, microsOfNanos(this.#deps.clock.wallNanos()));
      channel.publish(subject, goJson({ ...head, client: clientBody(connection, null) }));
    }
  }

  /**
   * Called when a connection has closed, is no longer counted in its account, and its subscriptions
   * are removed.
   */
  onDisconnected(connection: ClosedConnectionRecord): void {
    this.#deps.counts.announceChange(connection.account);
    this.onRefusedClosed(connection);
  }

  /** Called when a connection is rejected. It was never counted and will be closed shortly. */
  onAuthenticationFailed(
    connection: ConnectionRecord,
    reason: string,
    refusal?: { readonly detail: string; readonly calloutAccount?: string },
  ): void {
    const subject = `$SYS.SERVER.${this.#deps.serverId}.CLIENT.AUTH.ERR`;
    const now = microsOfNanos(this.#deps.clock.wallNanos());
    this.#sendDisconnect(subject, connection, now, reason);
    const { calloutAccount: account, detail = "" } = refusal ?? {};
    const channel = account === undefined ? null : this.#deps.channelOf(account);
    if (account !== undefined && channel !== null) {
      this.#sendDisconnect(calloutErrorSubject, { ...connection, account }, now, detail, channel);
    }
  }

  /** Called when a connection that never authenticated has closed. */
  onRefusedClosed(connection: ClosedConnectionRecord): void {
    const subject = `$SYS.ACCOUNT.${accountField(connection.account)}.DISCONNECT`;
    this.#sendDisconnect(subject, connection, connection.stopMicros, connection.reason);
  }

  /** `subject` has the tokens after this server's ID. */
  announceAdvisory(advisory: {
    readonly subject: string;
    readonly type: string;
    readonly body: object;
  }): void {
    const { channel, clock, serverId } = this.#deps;
    const subject = `$SYS.SERVER.${serverId}.${advisory.subject}`;
    if (channel.hasInterest(subject)) {
      const head = this.#head(advisory.type, microsOfNanos(clock.wallNanos()));
      channel.publish(subject, goJson({ ...head, ...advisory.body }));
    }
  }

  announceShutdown(): void {
    this.#announce("SHUTDOWN");
  }

  announceLameDuck(): void {
    this.#announce("LAMEDUCK");
  }

  #announce(what: string): void {
    const { channel, stamps, serverId } = this.#deps;
    channel.publish(`$SYS.SERVER.${serverId}.${what}`, goJson(stamps.next()));
  }

  #sendDisconnect(
    subject: string,
    connection: ConnectionRecord,
    stopMicros: number,
    reason: string,
    channel: EventChannel = this.#deps.channel,
  ): void {
    if (!channel.hasInterest(subject)) {
      return;
    }
    const body = {
      ...this.#head(disconnectType, stopMicros),
      client: clientBody(connection, stopMicros),
      // Unlike everywhere else, these are from the client's point of view.
      sent: countOf(connection.received),
      received: countOf(connection.sent),
      reason,
    };
    channel.publish(subject, goJson(body));
  }

  #head(type: string, micros: number): object {
    const { ids, stamps } = this.#deps;
    return { type, id: ids.next(), timestamp: goTimeOfMicros(micros), server: stamps.next() };
  }
}

function clientBody(connection: ConnectionRecord, stopMicros: number | null): object {
  return {
    start: goTimeOfMicros(connection.startMicros),
    host: omitEmpty(connection.address),
    id: omitEmpty(connection.id),
    acc: omitEmpty(connection.account),
    user: omitEmpty(connection.user),
    name: omitEmpty(connection.name),
    lang: omitEmpty(connection.language),
    ver: omitEmpty(connection.version),
    rtt: stopMicros === null ? undefined : omitEmpty(roundedRttNanos(connection.rttNanos)),
    stop: stopMicros === null ? undefined : goTimeOfMicros(stopMicros),
    issuer_key: omitEmpty(connection.token?.issuer),
    name_tag: omitEmpty(connection.token?.accountName || connection.account),
    tags: omitEmpty(connection.token?.tags),
    kind: connection.kind ?? "Client",
    client_type: connection.kind === undefined ? connection.type : undefined,
    client_id: omitEmpty(connection.mqttClient),
  };
}

/**
 * Rounds round-trip times for display: those below a millisecond are truncated to whole
 * microseconds.
 */
export function roundedRttNanos(nanos: number): number {
  return nanos > micro && nanos < milli ? Math.floor(nanos / micro) * micro : nanos;
}
