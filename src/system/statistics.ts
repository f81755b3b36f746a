// Publishes the server's statistics (STATSZ): soon after startup, then at growing intervals, and on
// request.

import { backoffMillis } from "../base/backoff.ts";
import { Timer } from "../base/timer.ts";
import type { ConnectionRecord, MessageCount } from "../broker/connection/connection-record.ts";
import type { LinkCounts } from "../broker/connection/link-share.ts";
import { goJson, omitEmpty } from "../formats/go-json.ts";
import { goTime } from "../formats/go-time.ts";
import { countOf } from "./account-counts.ts";
import { jetStreamBody } from "./jetstream-stats.ts";
import { matchesServerFilter, OptionReader } from "./option-reader.ts";
import type { Request, SystemParts } from "./replies.ts";
import { roundedPercent, type TrafficStats } from "./server-stats.ts";
import type { GatewayStatus, SystemView } from "./system-view.ts";

const firstMillis = 250;
const longestMillis = 10_000;
/** Minimum time between broadcasts, unless the current heartbeat interval is shorter. */
const shortestMillis = 1000;
const badRequest = 400;

export interface StatisticsDeps extends Omit<SystemParts, "ids"> {
  /** Number of other known servers. */
  readonly othersCount: () => number;
}

export class ServerStatistics implements Disposable {
  readonly #deps: StatisticsDeps;
  readonly #subject: string;
  #heartbeats = 0;
  readonly #timer = new Timer();
  #lastMillis: number | null = null;

  constructor(deps: StatisticsDeps) {
    this.#deps = deps;
    this.#subject = `$SYS.SERVER.${deps.view.identity().id}.STATSZ`;
  }

  start(): void {
    this.#heartbeats = 0;
    this.#arm(this.#distance);
  }

  [Symbol.dispose](): void {
    this.#timer.stop();
  }

  /** A request without a reply subject triggers a broadcast. */
  answer(request: Request): void {
    const { replies, view } = this.#deps;
    const options = new OptionReader("StatszEventOptions", request.body);
    const isConcerned = matchesServerFilter(view.identity(), options);
    const isBroadcast = request.reply === "";
    if (options.error !== null) {
      if (!isBroadcast) {
        replies.send(request, { error: { code: badRequest, description: options.error } });
      }
    } else if (isConcerned && isBroadcast) {
      this.#lastMillis = null;
      this.broadcast();
    } else if (isConcerned) {
      this.#publish(request.reply);
    }
  }

  broadcast(): void {
    const now = this.#deps.clock.monotonicMillis();
    const interval = Math.min(shortestMillis, this.#distance);
    const since = this.#lastMillis === null ? interval : now - this.#lastMillis;
    if (since < interval) {
      // A rest that is only a rounding error would not advance the clock.
      this.#arm(Math.ceil(interval - since));
      return;
    }
    this.#lastMillis = now;
    if (this.#deps.channel.hasInterest(this.#subject)) {
      this.#publish(this.#subject);
    }
  }

  get #distance(): number {
    return backoffMillis(firstMillis, longestMillis, this.#heartbeats);
  }

  #arm(millis: number): void {
    this.#timer.start(this.#deps.timers, millis, () => this.#heartbeat());
  }

  #heartbeat(): void {
    this.#heartbeats++;
    this.#arm(this.#distance);
    this.broadcast();
  }

  #publish(subject: string): void {
    const { stamps, view, othersCount } = this.#deps;
    const body = statisticsBody(stamps.next(), view, othersCount());
    this.#deps.channel.publish(subject, goJson(body));
  }
}

function statisticsBody(server: object, view: SystemView, others: number): object {
  const process = view.process();
  const traffic = view.traffic();
  const stats = view.jetStreamStats();
  const { slowConsumers, staleConnections, ofLinks } = traffic;
  const clients = clientTraffic(traffic);
  return {
    server,
    statsz: {
      start: goTime(view.startNanos),
      mem: process.residentBytes,
      cores: process.cores,
      cpu: roundedPercent(process.cpuPercent),
      connections: traffic.connections,
      total_connections: traffic.totalConnections,
      active_accounts: traffic.activeAccounts,
      subscriptions: traffic.subscriptions,
      sent: countOf(traffic.sent),
      sent_to_clients: countOf(clients.sent),
      received: countOf(traffic.received),
      received_from_clients: countOf(clients.received),
      slow_consumers: slowConsumers,
      slow_consumer_stats:
        slowConsumers === 0 ? undefined : countsByKind(slowConsumers, ofLinks?.slow),
      stale_connections: omitEmpty(staleConnections),
      stale_connection_stats:
        staleConnections === 0 ? undefined : countsByKind(staleConnections, ofLinks?.stale),
      stalled_clients: omitEmpty(traffic.stalledClients),
      routes: omitEmpty(view.routeConnections().map(routeBody)),
      gateways: omitEmpty(view.gatewayConnections().map(gatewayBody)),
      active_servers: 1 + others,
      // These statistics do not disclose the store directory.
      jetstream: stats === null ? undefined : jetStreamBody({ ...stats, storeDirectory: "" }),
      gomaxprocs: process.cores,
    },
  };
}

function routeBody(route: ConnectionRecord): object {
  return {
    rid: route.id,
    name: omitEmpty(route.name),
    sent: countOf(route.sent),
    received: countOf(route.received),
    pending: route.pendingBytes,
  };
}

function gatewayBody({ cluster, outbound, inbound }: GatewayStatus): object {
  const received = (of: keyof MessageCount): number =>
    inbound.reduce((sum, connection) => sum + connection.received[of], 0);
  return {
    gwid: outbound.id,
    name: cluster,
    sent: countOf(outbound.sent),
    received: countOf({ messages: received("messages"), bytes: received("bytes") }),
    inbound_connections: inbound.length,
  };
}

/**
 * Splits traffic and error counters between clients and links to other servers, for monitoring
 * endpoints and statistics. The clients' count is the total minus the counts of the links.
 */
export function countsByKind(total: number, links: LinkCounts | undefined): object {
  const { route = 0, gateway = 0, leafnode = 0 } = links ?? {};
  const clients = total - route - gateway - leafnode;
  return { clients, routes: route, gateways: gateway, leafs: leafnode };
}

export function clientTraffic(traffic: TrafficStats): Pick<TrafficStats, "received" | "sent"> {
  const ofClients = (way: "received" | "sent"): MessageCount => ({
    messages: traffic[way].messages - (traffic.ofLinks?.[way].messages ?? 0),
    bytes: traffic[way].bytes - (traffic.ofLinks?.[way].bytes ?? 0),
  });
  return { received: ofClients("received"), sent: ofClients("sent") };
}
