// Maps API subjects to their handlers, and to the checks that precede each handler, in one table.

import { apiKind, loadKind } from "../../base/load-cause.ts";
import { zeroTime } from "../../formats/go-time.ts";
import { apiErrors } from "../api-error.ts";
import { accountInfo, purgeAccount } from "./account.ts";
import type { ApiCall, ReplyForm, Serve } from "./api-call.ts";
import type { ApiContext } from "./api-context.ts";
import {
  cancelMove,
  cancelMoveOf,
  evacuateServer,
  moveProgress,
  moveReplica,
  moveStream,
  planRebalance,
  removeConsumerPeer,
  removePeer,
  removeServer,
  rescueMeta,
  stepDownConsumer,
  stepDownMeta,
  stepDownStream,
} from "./cluster.ts";
import { chooseConsumerName, createConsumer, createDurable } from "./consumer-create.ts";
import {
  consumerInfo,
  consumerList,
  consumerNames,
  deleteConsumer,
  pauseConsumer,
  resetConsumer,
  unpinConsumer,
} from "./consumers.ts";
import type { ApiScope } from "./request-dispatch.ts";
import { streamList, streamNames } from "./stream-lists.ts";
import { deleteMessage, getMessage } from "./stream-messages.ts";
import { restoreStream, snapshotStream } from "./stream-snapshots.ts";
import {
  listTieredStreams,
  releaseTieredStream,
  restoreTieredStream,
  uploadTieredStream,
} from "./stream-tier.ts";
import { createStream, deleteStream, purgeStream, streamInfo, updateStream } from "./streams.ts";

export interface Route extends ReplyForm {
  /** The subject after "API."; "*" matches one token and ">" one or more. */
  readonly pattern: string;
  readonly patternTokens: readonly string[];
  /** The kind of work that its time counts as. */
  readonly kind: string;
  readonly serve: Serve;
  /** A read-only request. It is executed only when no other requests are queued. */
  readonly isInfo?: boolean;
  /** Whether a second execution of the request with these subject tokens has no further effect. */
  readonly isIdempotent?: (tokens: readonly string[]) => boolean;
  /** Returns `CreationAttempt.defaultName` for a request that is not idempotent without it. */
  readonly chooseName?: (context: ApiContext) => string;
  /** True: served only in the system account. "too": served there as well as in other accounts. */
  readonly isSystem?: boolean | "too";
  /** The default is "stream". */
  readonly scope?: ApiScope;
}

/** Replies with an error and returns false if the request must not reach its handler. */
type Check = (call: ApiCall) => boolean;

const served: Check = (call) => call.isServed();
const hasBody: Check = (call) => call.check(!call.isEmpty, apiErrors.badRequest);
const hasNoBody: Check = (call) => call.check(call.isEmpty, apiErrors.notEmptyRequest);

interface RouteOptions
  extends Omit<Route, "pattern" | "patternTokens" | "kind" | "type" | "serve"> {
  /** In the order in which nats-server reports their errors. The default is `served` alone. */
  readonly checks?: readonly Check[];
}

function route(pattern: string, type: string, handler: Serve, options: RouteOptions = {}): Route {
  const { checks = [served], ...rest } = options;
  const serve: Serve = (call) => {
    if (checks.every((check) => check(call))) {
      handler(call);
    }
  };
  const patternTokens = pattern.split(".");
  const kind = apiKind(patternTokens.filter((token) => token !== "*" && token !== ">").join("."));
  return { pattern, patternTokens, kind, type, serve, ...rest };
}

const noPage = { total: 0, offset: 0, limit: 0 };
const noNames = { ...noPage, streams: null };
const noStreams = { ...noPage, streams: [] };

const withBody: RouteOptions = { checks: [served, hasBody] };
const metaInfo: RouteOptions = { isInfo: true, scope: "meta" };
const consumerPage: RouteOptions = { isInfo: true, always: { ...noPage, consumers: [] } };
/** The handler makes its own checks, because another error takes precedence over them. */
const unchecked: RouteOptions = { checks: [] };
const newConsumer: RouteOptions = {
  ...unchecked,
  // The subject names the consumer.
  isIdempotent: (tokens) => tokens.length > 3,
  chooseName: chooseConsumerName,
  isAnnounced: true,
};
const admin: RouteOptions = { ...unchecked, scope: "meta" };
const systemAdmin: RouteOptions = { ...admin, isSystem: true };
const anyAdmin: RouteOptions = { ...admin, isSystem: "too" };
const everyServer: RouteOptions = { ...systemAdmin, scope: "each" };

export const routes: readonly Route[] = [
  route("INFO", "account_info", accountInfo, { ...metaInfo, isSystem: "too" }),
  route("STREAM.CREATE.*", "stream_create", createStream, {
    scope: "change",
    isIdempotent: () => true,
  }),
  route("STREAM.UPDATE.*", "stream_update", updateStream, { scope: "change", isAnnounced: true }),
  route("STREAM.NAMES", "stream_names", streamNames, { ...metaInfo, always: noNames }),
  route("STREAM.LIST", "stream_list", streamList, { ...metaInfo, always: noStreams }),
  route("STREAM.INFO.*", "stream_info", streamInfo, {
    isInfo: true,
    scope: "show",
    always: noPage,
  }),
  route("STREAM.DELETE.*", "stream_delete", deleteStream, {
    checks: [served, hasNoBody],
    scope: "meta",
    isAnnounced: true,
  }),
  route("STREAM.PURGE.*", "stream_purge", purgeStream, {
    always: { purged: 0 },
    isAnnounced: true,
  }),
  route("STREAM.MSG.GET.*", "stream_msg_get", getMessage, {
    ...withBody,
    isIdempotent: () => true,
  }),
  route("STREAM.MSG.DELETE.*", "stream_msg_delete", deleteMessage, {
    ...withBody,
    isAnnounced: true,
  }),
  route("STREAM.SNAPSHOT.*", "stream_snapshot", snapshotStream, { ...withBody, isAnnounced: true }),
  route("STREAM.RESTORE.*", "stream_restore", restoreStream, {
    ...withBody,
    scope: "meta",
    always: { deliver_subject: "" },
    isAnnounced: true,
  }),
  route("STREAM.TIER.LIST", "stream_tier_list", listTieredStreams, metaInfo),
  route("STREAM.TIER.UPLOAD.*", "stream_tier_upload", uploadTieredStream, {
    checks: [served, hasNoBody],
    isIdempotent: () => true,
  }),
  route("STREAM.TIER.RESTORE.*", "stream_tier_restore", restoreTieredStream, { scope: "meta" }),
  route("STREAM.TIER.RELEASE.*", "stream_tier_release", releaseTieredStream, {
    ...withBody,
    isAnnounced: true,
  }),
  route("STREAM.PEER.REMOVE.*", "stream_remove_peer", removePeer, admin),
  route("STREAM.PEER.EVACUATE.*", "stream_evacuate_peer", removePeer, admin),
  route("STREAM.CANCEL_MOVE.*", "stream_cancel_move", cancelMove, admin),
  route("STREAM.LEADER.STEPDOWN.*", "stream_leader_stepdown", stepDownStream, unchecked),
  route("CONSUMER.CREATE.>", "consumer_create", createConsumer, newConsumer),
  route("CONSUMER.DURABLE.CREATE.*.*", "consumer_create", createDurable, newConsumer),
  route("CONSUMER.NAMES.*", "consumer_names", consumerNames, consumerPage),
  route("CONSUMER.LIST.*", "consumer_list", consumerList, consumerPage),
  route("CONSUMER.INFO.*.*", "consumer_info", consumerInfo, {
    checks: [hasNoBody, served],
    isInfo: true,
  }),
  route("CONSUMER.DELETE.*.*", "consumer_delete", deleteConsumer, {
    checks: [served, hasNoBody],
    isAnnounced: true,
  }),
  route("CONSUMER.PAUSE.*.*", "consumer_pause", pauseConsumer, {
    ...unchecked,
    always: { paused: false, pause_until: zeroTime },
  }),
  route("CONSUMER.UNPIN.*.*", "consumer_unpin", unpinConsumer),
  route("CONSUMER.RESET.*.*", "consumer_reset", resetConsumer, {
    always: { reset_seq: 0 },
    isAnnounced: true,
  }),
  route("CONSUMER.LEADER.STEPDOWN.*.*", "consumer_leader_stepdown", stepDownConsumer, unchecked),
  route("CONSUMER.PEER.REMOVE.*.*", "consumer_remove_peer", removeConsumerPeer, admin),
  route("CONSUMER.PEER.EVACUATE.*.*", "consumer_evacuate_peer", removeConsumerPeer, admin),
  route("ACCOUNT.PURGE.*", "account_purge", purgeAccount, { ...systemAdmin, isAnnounced: true }),
  route("META.LEADER.STEPDOWN", "meta_leader_stepdown", stepDownMeta, systemAdmin),
  route("SERVER.REMOVE", "meta_server_remove", removeServer, systemAdmin),
  route("SERVER.EVACUATE", "meta_server_evacuate", evacuateServer, systemAdmin),
  route("SERVER.REBALANCE.PLAN", "rebalance_plan", planRebalance, systemAdmin),
  route("SERVER.REBALANCE.MOVE.*.*", "rebalance_move", moveReplica, systemAdmin),
  route("SERVER.REBALANCE.PROGRESS.*.*", "rebalance_progress", moveProgress, systemAdmin),
  route("ACCOUNT.STREAM.MOVE.*.*", "stream_update", moveStream, anyAdmin),
  route("ACCOUNT.STREAM.CANCEL_MOVE.*.*", "stream_cancel_move", cancelMoveOf, anyAdmin),
  route("META.RESCUE", "meta_rescue", rescueMeta, everyServer),
  route("ACCOUNT.>", "system", ignore, everyServer),
];

/** A request that matches no route gets no reply, because a newer server may support it. */
export const unknownRequest: Route = {
  pattern: ">",
  patternTokens: [">"],
  kind: loadKind.apiRouting,
  type: "system",
  serve: ignore,
  scope: "each",
};

/**
 * Rejects a request that arrives in the system account but is served only in accounts with
 * JetStream.
 */
export const foreignRequest: Route = {
  pattern: ">",
  patternTokens: [">"],
  kind: loadKind.apiRouting,
  type: "system",
  scope: "meta",
  serve: (call) => call.refuse(apiErrors.notEnabledForAccount),
};

const routesByFirstToken: ReadonlyMap<string, readonly Route[]> = Map.groupBy(
  routes,
  ({ patternTokens: [first = ""] }) => first,
);

/** `tokens` are those of the subject after "API". */
export function routeOf(isSystem: boolean, tokens: readonly string[]): Route {
  const found = routesByFirstToken
    .get(tokens[0] ?? "")
    ?.find(({ patternTokens }) => fits(patternTokens, tokens));
  if (isSystem) {
    return found?.isSystem === undefined ? foreignRequest : found;
  }
  return found === undefined || found.isSystem === true ? unknownRequest : found;
}

function fits(wanted: readonly string[], tokens: readonly string[]): boolean {
  const hasTail = wanted.at(-1) === ">";
  const isLongEnough = hasTail ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return (
    isLongEnough &&
    wanted.every((token, at) => token === "*" || token === ">" || token === tokens[at])
  );
}

function ignore(call: ApiCall): void {
  call.drop();
}
