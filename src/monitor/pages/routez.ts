// Renders /routez: the connections to the other servers of the cluster.

import { microsOfNanos } from "../../base/time-units.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTimeOfMicros, goUptimeOfMicros } from "../../formats/go-time.ts";
import { GradualList } from "../../formats/gradual-json.ts";
import { subjectListsJson } from "../../links/subject-lists.ts";
import type { RouteRecord, ServerView } from "../server-view.ts";
import { detailList, type SubscriptionListing, subjectList } from "./connz.ts";

export function routez(view: ServerView, subscriptions: SubscriptionListing): object {
  const { id, name } = view.identity();
  const nowMicros = microsOfNanos(view.nowNanos());
  const permissions = view.options().cluster?.permissions ?? null;
  const routes = view.routes();
  const toBody = (route: RouteRecord): object => routeBody(view, route, nowMicros, subscriptions);
  return {
    server_id: id,
    server_name: name,
    now: goTimeOfMicros(nowMicros),
    import: permissions === null ? undefined : subjectListsJson(permissions.import),
    export: permissions === null ? undefined : subjectListsJson(permissions.export),
    num_routes: routes.length,
    routes: subscriptions === "none" ? routes.map(toBody) : new GradualList(routes, toBody),
  };
}

function routeBody(
  view: ServerView,
  route: RouteRecord,
  nowMicros: number,
  subscriptions: SubscriptionListing,
): object {
  const { connection } = route;
  return {
    rid: connection.id,
    remote_id: route.serverId,
    remote_name: connection.name,
    did_solicit: route.isDialled,
    is_configured: route.isConfigured,
    ip: connection.address,
    port: connection.port,
    start: goTimeOfMicros(connection.startMicros),
    last_activity: goTimeOfMicros(connection.lastActivityMicros),
    rtt: goDuration(connection.rttNanos),
    uptime: goUptimeOfMicros(nowMicros - connection.startMicros),
    idle: goUptimeOfMicros(nowMicros - connection.lastActivityMicros),
    import: route.import ?? undefined,
    export: route.export ?? undefined,
    pending_size: connection.pendingBytes,
    in_msgs: connection.received.messages,
    out_msgs: connection.sent.messages,
    in_bytes: connection.received.bytes,
    out_bytes: connection.sent.bytes,
    subscriptions: connection.subscriptions,
    subscriptions_list: subjectList(view, subscriptions, connection),
    subscriptions_list_detail: detailList(view, subscriptions, connection),
    account: omitEmpty(connection.account),
    compression: omitEmpty(route.compression),
  };
}
