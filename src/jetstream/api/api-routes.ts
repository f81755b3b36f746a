// Maps API subjects to their handlers in one table.

import { apiErrors } from "../api-error.ts";
import { accountInfo, purgeAccount } from "./account.ts";
import type { AnswerForm, ApiCall } from "./api-call.ts";
import {
  cancelMove,
  cancelMoveOf,
  evacuateServer,
  moveStream,
  removeConsumerPeer,
  removePeer,
  removeServer,
  rescueMeta,
  stepDownConsumer,
  stepDownMeta,
  stepDownStream,
} from "./cluster.ts";
import { createConsumer, createDurable } from "./consumer-create.ts";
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
import type { Serve } from "./slow-requests.ts";
import { zeroTime } from "./stream-info.ts";
import { streamList, streamNames } from "./stream-lists.ts";
import { deleteMessage, getMessage } from "./stream-messages.ts";
import { restoreStream, snapshotStream } from "./stream-snapshots.ts";
import { createStream, deleteStream, purgeStream, streamInfo, updateStream } from "./streams.ts";

export interface Route extends AnswerForm {
  /** The subject after "API."; "*" matches one token and ">" one or more. */
  readonly pattern: string;
  readonly serve: Serve;
  /** A read-only request. It is executed only when no other requests are queued. */
  readonly isInfo?: boolean;
  /** True: served only in the system account. "too": served there as well as in other accounts. */
  readonly isSystem?: boolean | "too";
  /** The default is "stream". */
  readonly scope?: ApiScope;
}

const noPage = { total: 0, offset: 0, limit: 0 };
const noNames = { ...noPage, streams: null };
const noStreams = { ...noPage, streams: [] };
const noConsumers = { ...noPage, consumers: [] };
const notPaused = { paused: false, pause_until: zeroTime };

export const routes: readonly Route[] = [
  {
    pattern: "INFO",
    type: "account_info",
    serve: accountInfo,
    isInfo: true,
    scope: "meta",
    isSystem: "too",
  },
  { pattern: "STREAM.CREATE.*", type: "stream_create", serve: createStream, scope: "change" },
  { pattern: "STREAM.UPDATE.*", type: "stream_update", serve: updateStream, scope: "change" },
  {
    pattern: "STREAM.NAMES",
    type: "stream_names",
    serve: streamNames,
    always: noNames,
    isInfo: true,
    scope: "meta",
  },
  {
    pattern: "STREAM.LIST",
    type: "stream_list",
    serve: streamList,
    always: noStreams,
    isInfo: true,
    scope: "meta",
  },
  {
    pattern: "STREAM.INFO.*",
    type: "stream_info",
    serve: streamInfo,
    always: noPage,
    isInfo: true,
    scope: "show",
  },
  { pattern: "STREAM.DELETE.*", type: "stream_delete", serve: deleteStream, scope: "meta" },
  { pattern: "STREAM.PURGE.*", type: "stream_purge", serve: purgeStream, always: { purged: 0 } },
  { pattern: "STREAM.MSG.GET.*", type: "stream_msg_get", serve: getMessage },
  { pattern: "STREAM.MSG.DELETE.*", type: "stream_msg_delete", serve: deleteMessage },
  {
    pattern: "STREAM.SNAPSHOT.*",
    type: "stream_snapshot",
    serve: snapshotStream,
    isAnnounced: true,
  },
  {
    pattern: "STREAM.RESTORE.*",
    type: "stream_restore",
    serve: restoreStream,
    scope: "meta",
    always: { deliver_subject: "" },
    isAnnounced: true,
  },
  { pattern: "STREAM.PEER.REMOVE.*", type: "stream_remove_peer", serve: removePeer, scope: "meta" },
  {
    pattern: "STREAM.PEER.EVACUATE.*",
    type: "stream_evacuate_peer",
    serve: removePeer,
    scope: "meta",
  },
  { pattern: "STREAM.CANCEL_MOVE.*", type: "stream_cancel_move", serve: cancelMove, scope: "meta" },
  { pattern: "STREAM.LEADER.STEPDOWN.*", type: "stream_leader_stepdown", serve: stepDownStream },
  { pattern: "CONSUMER.CREATE.>", type: "consumer_create", serve: createConsumer },
  { pattern: "CONSUMER.DURABLE.CREATE.*.*", type: "consumer_create", serve: createDurable },
  {
    pattern: "CONSUMER.NAMES.*",
    type: "consumer_names",
    serve: consumerNames,
    always: noConsumers,
    isInfo: true,
  },
  {
    pattern: "CONSUMER.LIST.*",
    type: "consumer_list",
    serve: consumerList,
    always: noConsumers,
    isInfo: true,
  },
  { pattern: "CONSUMER.INFO.*.*", type: "consumer_info", serve: consumerInfo, isInfo: true },
  { pattern: "CONSUMER.DELETE.*.*", type: "consumer_delete", serve: deleteConsumer },
  {
    pattern: "CONSUMER.PAUSE.*.*",
    type: "consumer_pause",
    serve: pauseConsumer,
    always: notPaused,
  },
  { pattern: "CONSUMER.UNPIN.*.*", type: "consumer_unpin", serve: unpinConsumer },
  {
    pattern: "CONSUMER.RESET.*.*",
    type: "consumer_reset",
    serve: resetConsumer,
    always: { reset_seq: 0 },
  },
  {
    pattern: "CONSUMER.LEADER.STEPDOWN.*.*",
    type: "consumer_leader_stepdown",
    serve: stepDownConsumer,
  },
  {
    pattern: "CONSUMER.PEER.REMOVE.*.*",
    type: "consumer_remove_peer",
    serve: removeConsumerPeer,
    scope: "meta",
  },
  {
    pattern: "CONSUMER.PEER.EVACUATE.*.*",
    type: "consumer_evacuate_peer",
    serve: removeConsumerPeer,
    scope: "meta",
  },
  ...[
    { pattern: "ACCOUNT.PURGE.*", type: "account_purge", serve: purgeAccount },
    { pattern: "META.LEADER.STEPDOWN", type: "meta_leader_stepdown", serve: stepDownMeta },
    { pattern: "SERVER.REMOVE", type: "meta_server_remove", serve: removeServer },
    { pattern: "SERVER.EVACUATE", type: "meta_server_evacuate", serve: evacuateServer },
  ].map((route): Route => ({ ...route, isSystem: true, scope: "meta" })),
  ...[
    { pattern: "ACCOUNT.STREAM.MOVE.*.*", type: "stream_update", serve: moveStream },
    { pattern: "ACCOUNT.STREAM.CANCEL_MOVE.*.*", type: "stream_cancel_move", serve: cancelMoveOf },
  ].map((route): Route => ({ ...route, isSystem: "too", scope: "meta" })),
  // Only for clusters.
  {
    pattern: "META.RESCUE",
    type: "meta_rescue",
    serve: rescueMeta,
    isSystem: true,
    scope: "each",
  },
  { pattern: "ACCOUNT.>", type: "system", serve: ignore, isSystem: true, scope: "each" },
];

/** A request that matches no route gets no reply, because a newer server may support it. */
export const unknownRequest: Route = { pattern: ">", type: "system", serve: ignore, scope: "each" };

/** Rejects a request that arrives in the system account but is served only in accounts with JetStream. */
export const foreignRequest: Route = {
  pattern: ">",
  type: "system",
  scope: "meta",
  serve: (call) => call.refuse(apiErrors.notEnabledForAccount),
};

function ignore(call: ApiCall): void {
  call.drop();
}
