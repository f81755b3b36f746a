// Renders /leafz: this server's connections to leaf nodes and to its hubs.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTime } from "../../formats/go-time.ts";
import { GradualList, GradualValue } from "../../formats/gradual-json.ts";
import type { LeafnodeRecord, ServerView } from "../server-view.ts";
import { detailList, type SubscriptionListing, subjectList } from "./connz.ts";

const scanBatchSize = 100;
/** Listing this many without their subscriptions takes about a millisecond, and more in steps. */
const maxLeafnodesAtOnce = 500;

export interface LeafzOptions {
  readonly subscriptions: SubscriptionListing;
  /** "" selects all accounts. */
  readonly account: string;
}

export function leafz(view: ServerView, options: LeafzOptions): object {
  if (options.subscriptions !== "none" || view.leafnodeCount() > maxLeafnodesAtOnce) {
    return new GradualValue(() => gradualPageOf(view, options));
  }
  const leafs = Array.from(view.leafnodes(options.account), (leafnode) =>
    leafnodeBody(view, leafnode, options),
  );
  return pageOf(view, leafs.length, leafs);
}

function* gradualPageOf(view: ServerView, options: LeafzOptions): Gradual<object> {
  const listed: LeafnodeRecord[] = [];
  yield* forEachInBatches(view.leafnodes(options.account), scanBatchSize, (one) =>
    listed.push(one),
  );
  const leafs = new GradualList(listed, (leafnode) => leafnodeBody(view, leafnode, options));
  return pageOf(view, listed.length, leafs);
}

function pageOf(view: ServerView, leafnodes: number, leafs: object): object {
  return { server_id: view.identity().id, now: goTime(view.nowNanos()), leafnodes, leafs };
}

function leafnodeBody(
  view: ServerView,
  { connection, isSpoke, isIsolated, compression }: LeafnodeRecord,
  { subscriptions }: LeafzOptions,
): object {
  return {
    id: connection.id,
    name: connection.name,
    is_spoke: isSpoke,
    is_isolated: omitEmpty(isIsolated),
    account: connection.account,
    ip: connection.address,
    port: connection.port,
    rtt: goDuration(connection.rttNanos),
    in_msgs: connection.received.messages,
    out_msgs: connection.sent.messages,
    in_bytes: connection.received.bytes,
    out_bytes: connection.sent.bytes,
    subscriptions: connection.subscriptions,
    subscriptions_list: subjectList(view, subscriptions, connection),
    subscriptions_list_detail: detailList(view, subscriptions, connection),
    compression: omitEmpty(compression),
    proxy: connection.proxy ? { key: connection.proxy } : undefined,
    websocket: omitEmpty(connection.type === "websocket"),
  };
}
