// Renders /gatewayz: the inbound and outbound connections to other clusters, and each account's
// interest there.

import type { Gradual } from "../../base/gradual.ts";
import { microsOfNanos } from "../../base/time-units.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTime } from "../../formats/go-time.ts";
import { GradualList, GradualValue } from "../../formats/gradual-json.ts";
import type { AccountInterest, GatewayRecord, ServerView } from "../server-view.ts";
import {
  connectionBody,
  formatList,
  formatSubjects,
  type SubscriptionListing,
  subscriptionBody,
} from "./connz.ts";

/**
 * Gateways are always in interest-only mode. Tools expect this mode's name, and the threshold at
 * which it used to be switched on.
 */
const interestMode = { interest_mode: "Interest-Only", interest_only_threshold: 1000 };

export interface GatewayzOptions {
  /** "" selects all clusters. */
  readonly cluster: string;
  readonly showsAccounts: boolean;
  /** "" selects all accounts. */
  readonly account: string;
  readonly subscriptions: SubscriptionListing;
}

export function gatewayz(view: ServerView, options: GatewayzOptions): object {
  const gateways = view.gateways();
  const head = { server_id: view.identity().id, now: goTime(view.nowNanos()) };
  if (gateways === null) {
    return { ...head, outbound_gateways: {}, inbound_gateways: {} };
  }
  const { cluster: wanted } = options;
  const isWanted = ({ cluster }: GatewayRecord): boolean => wanted === "" || cluster === wanted;
  const outbound = gateways.outbound.filter(isWanted);
  const inbound = gateways.inbound.filter(isWanted);
  const names = [...new Set(inbound.map(({ cluster }) => cluster))];
  const toBody = (gateway: GatewayRecord): object => gatewayBody(view, gateway, options);
  const inboundOf = (name: string): object =>
    new GradualList(
      inbound.filter(({ cluster }) => cluster === name),
      toBody,
    );
  return {
    ...head,
    name: gateways.name,
    host: gateways.host,
    port: gateways.port,
    outbound_gateways:
      wanted !== "" && outbound.length === 0
        ? null
        : gradualObject(outbound.map((gateway) => [gateway.cluster, toBody(gateway)])),
    inbound_gateways: gradualObject(names.map((name) => [name, inboundOf(name)])),
  };
}

/** The writer looks for lazy values only among the direct members of an object. */
function gradualObject(members: readonly (readonly [string, object])[]): GradualValue {
  return new GradualValue(function* () {
    yield;
    return Object.fromEntries(members);
  });
}

function gatewayBody(view: ServerView, gateway: GatewayRecord, options: GatewayzOptions): object {
  const { connection, systemConnection, isConfigured, serverId } = gateway;
  const nowMicros = microsOfNanos(view.nowNanos());
  const showsAccounts = options.showsAccounts || options.account !== "";
  return new GradualValue(function* (): Gradual<object> {
    const isDetailed = options.subscriptions === "detail";
    const accounts = showsAccounts ? yield* gateway.interest(options.account, isDetailed) : [];
    const toBody = (account: AccountInterest): object =>
      accountBody(account, connection.id, options);
    return {
      configured: isConfigured,
      connection: linkBody(view, connection, serverId, nowMicros),
      system_connection: systemConnection && linkBody(view, systemConnection, serverId, nowMicros),
      accounts: accounts.length === 0 ? undefined : new GradualList(accounts, toBody),
    };
  });
}

function linkBody(
  view: ServerView,
  connection: GatewayRecord["connection"],
  serverId: string,
  nowMicros: number,
): object {
  return {
    ...connectionBody(view, { auth: false, subscriptions: "none" }, connection, nowMicros),
    kind: "Gateway",
    type: undefined,
    rtt: connection.rttNanos === 0 ? undefined : goDuration(connection.rttNanos),
    name: omitEmpty(serverId),
  };
}

function accountBody(
  { name, count, queueCount, subjectLines, subscriptions }: AccountInterest,
  connectionId: number,
  { subscriptions: listed }: GatewayzOptions,
): object {
  return {
    name,
    ...interestMode,
    num_subs: omitEmpty(count),
    num_queue_subs: omitEmpty(queueCount),
    subscriptions_list: listed === "names" ? formatSubjects(subjectLines, count) : undefined,
    subscriptions_list_detail:
      listed === "detail"
        ? formatList(subscriptions, count, (one) =>
            subscriptionBody({ ...one, max: 0 }, "", connectionId),
          )
        : undefined,
  };
}
