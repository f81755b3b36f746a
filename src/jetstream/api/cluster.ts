// Handles the administrative requests that need a cluster: leader step-downs, server removal and
// stream moves. A standalone server rejects or ignores them.

import { Fields } from "../../formats/json-fields.ts";
import {
  decodeRequest,
  integer,
  listOf,
  maybe,
  plainText,
  shape,
} from "../../formats/json-kinds.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { placementKind } from "../stream/config/stream-config-json.ts";
import { type ApiCall, errorJson, type Serve } from "./api-call.ts";
import type { ClusterAdmin, NamedServer } from "./cluster-admin.ts";
import { requestInfo } from "./internal-request.ts";

const stepDownKind = shape("server.JSApiLeaderStepdownRequest", {
  placement: maybe(placementKind),
});
const peerKind = shape("server.JSApiStreamRemovePeerRequest", { peer: plainText });
const serverKind = shape("server.JSApiMetaServerRemoveRequest", {
  peer: plainText,
  peer_id: plainText,
});
const rescueKind = shape("server.JSApiMetaRescueRequest", { quorum_needed: integer });
const moveKind = shape("server.JSApiMetaServerStreamMoveRequest", {
  server: plainText,
  cluster: plainText,
  domain: plainText,
  tags: listOf(plainText),
});

const replicaMoveKind = shape("server.JSApiReplicaMoveRequest", { from: plainText, to: plainText });

type AdminHandler = (call: ApiCall, admin: ClusterAdmin) => void;

function refusedIfStandalone(handler: AdminHandler): Serve {
  return (call) => {
    const { admin } = call.context.catalog;
    if (admin === null) {
      call.refuse(apiErrors.clusterRequired);
    } else {
      handler(call, admin);
    }
  };
}

function ignoredIfStandalone(handler: AdminHandler): Serve {
  return (call) => {
    const { admin } = call.context.catalog;
    if (admin === null) {
      call.drop();
    } else {
      handler(call, admin);
    }
  };
}

/** `META.LEADER.STEPDOWN` */
export const stepDownMeta: Serve = ignoredIfStandalone((call, admin) => {
  const wanted = call.decodeOptional(stepDownKind);
  if (wanted !== null) {
    call.conclude(admin.stepDown(wanted.placement));
  }
});

/** `STREAM.LEADER.STEPDOWN.<stream>` */
export const stepDownStream: Serve = refusedIfStandalone((call, admin) => {
  const wanted = call.stream(call.token(3)) && call.decodeOptional(stepDownKind);
  if (wanted !== null) {
    call.conclude(admin.stepDownStream(call.account.name, call.token(3), wanted.placement));
  }
});

/**
 * `CONSUMER.LEADER.STEPDOWN.<stream>.<consumer>`: a consumer's leader is its stream's leader, so
 * the stream steps down.
 */
export const stepDownConsumer: Serve = refusedIfStandalone((call) => {
  const stream = call.stream(call.token(3));
  if (stream && call.check(stream.consumer(call.token(4)) !== null, apiErrors.consumerNotFound)) {
    stepDownStream(call);
  }
});

/**
 * `STREAM.PEER.REMOVE.<stream>` and `EVACUATE`: a running server keeps its replica until the others
 * have the data.
 */
export const removePeer: Serve = refusedIfStandalone((call, admin) => {
  const wanted = hasBody(call) ? call.decode(peerKind) : null;
  if (wanted !== null && call.check(wanted.peer !== "", apiErrors.badRequest)) {
    const error = admin.removePeer(call.account.name, call.token(3), wanted.peer);
    if (error === null) {
      const stream = `${call.account.name} > ${call.token(3)}`;
      const text = `replica of stream '${stream}' on ${JSON.stringify(wanted.peer)} was removed`;
      call.logRemoval({ kind: "peer removal", stream, text });
    }
    call.conclude(error);
  }
});

/**
 * `CONSUMER.PEER.REMOVE.<stream>.<consumer>` and `EVACUATE`: a consumer is placed with its stream,
 * so the stream's replica moves.
 */
export const removeConsumerPeer: Serve = refusedIfStandalone((call) => {
  const { context, account } = call;
  const [stream, consumer] = [call.token(3), call.token(4)];
  const exists = context.catalog.configs(account.name).some(({ name }) => name === stream);
  if (hasBody(call) && call.check(exists, apiErrors.streamNotFound)) {
    requestInfo(context, account.name, `CONSUMER.INFO.${stream}.${consumer}`, (info) =>
      info === null ? call.refuse(apiErrors.consumerNotFound) : removePeer(call),
    );
  }
});

/** `SERVER.REMOVE` */
export const removeServer: Serve = ignoredIfStandalone((call, admin) => {
  const server = serverOf(call);
  if (server !== null) {
    admin.removeServer(server, (error) => concludeRemoval(call, error, server, "removed"));
  }
});

/** `SERVER.EVACUATE` */
export const evacuateServer: Serve = ignoredIfStandalone((call, admin) => {
  const server = serverOf(call);
  if (server !== null) {
    concludeRemoval(call, admin.evacuateServer(server), server, "evacuated");
  }
});

function concludeRemoval(
  call: ApiCall,
  error: ApiError | null,
  { name, peer }: NamedServer,
  how: string,
): void {
  if (error === null) {
    const text = `server ${JSON.stringify(peer || name)} and its replicas were ${how}`;
    call.logRemoval({ kind: "peer removal", stream: "", text });
  }
  call.conclude(error);
}

/** `SERVER.REBALANCE.PLAN`, which only Midge has. */
export const planRebalance: Serve = refusedIfStandalone((call, admin) =>
  call.answer({ moves: admin.rebalancing.plan() }),
);

/** `SERVER.REBALANCE.MOVE.<account>.<stream>` starts one move of a plan. */
export const moveReplica: Serve = refusedIfStandalone((call, admin) => {
  const wanted = call.decode(replicaMoveKind);
  const [account, stream] = [call.token(3), call.token(4)];
  const exists = admin.rebalancing.progress(account, stream) !== null;
  if (wanted === null || !call.check(exists, apiErrors.streamNotFound)) {
    return;
  }
  requestInfo(call.context, account, `STREAM.INFO.${stream}`, (info) => {
    const bytes = new Fields(new Fields(info ?? {}).object("state") ?? {}).number("bytes", 0);
    const move = { account, stream, ...wanted };
    call.conclude(info === null ? apiErrors.clusterNotAvail : admin.rebalancing.start(move, bytes));
  });
});

/** `SERVER.REBALANCE.PROGRESS.<account>.<stream>` */
export const moveProgress: Serve = refusedIfStandalone((call, admin) => {
  const progress = admin.rebalancing.progress(call.token(3), call.token(4));
  if (progress === null) {
    call.refuse(apiErrors.streamNotFound);
  } else {
    call.answer(progress);
  }
});

/** `META.RESCUE`: every server executes it and replies. */
export const rescueMeta: Serve = ignoredIfStandalone((call, admin) => {
  const { serverName, serverId, settings } = call.context;
  const server = { server: serverName, server_id: serverId };
  const fail = (error: ApiError): void => call.answer({ error: errorJson(error), ...server });
  const wanted = decodeRequest(call.text, rescueKind, settings);
  if (call.isEmpty) {
    fail(apiErrors.badRequest);
  } else if (wanted.ok) {
    const rescued = admin.rescue(wanted.value.quorum_needed);
    if (rescued.ok) {
      call.answer({ ...server, prev_quorum: rescued.value.before, new_quorum: rescued.value.now });
    } else {
      fail(rescued.refusal);
    }
  } else {
    fail(apiErrors.invalidJson(wanted.refusal));
  }
});

/** `ACCOUNT.STREAM.MOVE.<account>.<stream>` */
export const moveStream: Serve = ignoredIfStandalone((call, admin) => {
  const wanted = call.decode(moveKind);
  const account = wanted && accountOf(call);
  if (wanted !== null && account !== null) {
    answerStream(call, account, call.token(4), admin.moveStream(account, call.token(4), wanted));
  }
});

/** `ACCOUNT.STREAM.CANCEL_MOVE.<account>.<stream>` */
export const cancelMoveOf: Serve = ignoredIfStandalone((call, admin) => {
  const account = accountOf(call);
  if (account !== null) {
    answerStream(call, account, call.token(4), admin.cancelMove(account, call.token(4)));
  }
});

/** `STREAM.CANCEL_MOVE.<stream>` */
export const cancelMove: Serve = refusedIfStandalone((call, admin) => {
  const { name } = call.account;
  if (call.isServed()) {
    answerStream(call, name, call.token(2), admin.cancelMove(name, call.token(2)));
  }
});

/** Replies with an error and returns false if the body is empty or the account cannot be served. */
function hasBody(call: ApiCall): boolean {
  const isServed = call.account.isSystem || call.isServed();
  return isServed && call.check(!call.isEmpty, apiErrors.badRequest);
}

function serverOf(call: ApiCall): NamedServer | null {
  const wanted = hasBody(call) ? call.decode(serverKind) : null;
  return wanted && { name: wanted.peer, peer: wanted.peer_id };
}

/**
 * The account named in the subject, which must be the caller's own unless the caller is the system
 * account. Returns null if the request was rejected or dropped.
 */
function accountOf(call: ApiCall): string | null {
  const name = call.token(3);
  if (name !== call.account.name && !call.account.isSystem) {
    call.drop();
    return null;
  }
  return call.check(call.context.account(name) !== null, apiErrors.noAccount) ? name : null;
}

/** Replies with the stream's current info, while its move is still in progress. */
function answerStream(
  call: ApiCall,
  account: string,
  stream: string,
  failure: ApiError | null,
): void {
  if (failure !== null) {
    call.refuse(failure);
    return;
  }
  requestInfo(call.context, account, `STREAM.INFO.${stream}`, (info) =>
    info === null ? call.refuse(apiErrors.clusterNotAvail) : call.answer(info),
  );
}
