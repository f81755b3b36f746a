// Handles the administrative requests that need a cluster: leader step-downs, server removal and stream moves. A standalone
// server rejects or ignores them.

import { type ApiError, apiErrors } from "../api-error.ts";
import {
  decodeRequest,
  integer,
  type Kind,
  listOf,
  maybe,
  plainText,
  type Shape,
  shape,
} from "../json/json-kinds.ts";
import { placementKind } from "../stream/config/stream-config-json.ts";
import { type ApiCall, errorJson } from "./api-call.ts";
import type { ClusterAdmin, NamedServer } from "./cluster-admin.ts";
import { requestInfo } from "./internal-request.ts";

const stepDownFields = { placement: maybe(placementKind) };
const stepDownKind: Kind<Shape<typeof stepDownFields>> = shape(
  "server.JSApiLeaderStepdownRequest",
  stepDownFields,
);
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

/** `META.LEADER.STEPDOWN` */
export function stepDownMeta(call: ApiCall): void {
  const admin = leaderOf(call);
  const wanted = admin === null ? null : call.decodeOptional(stepDownKind);
  if (admin !== null && wanted !== null) {
    answerDone(call, admin.stepDown(wanted.placement));
  }
}

/** `STREAM.LEADER.STEPDOWN.<stream>` */
export function stepDownStream(call: ApiCall): void {
  const admin = adminOf(call);
  const stream = admin === null ? null : call.stream(call.token(3));
  const wanted = stream === null ? null : call.decodeOptional(stepDownKind);
  if (admin !== null && wanted !== null) {
    answerDone(call, admin.stepDownStream(call.account.name, call.token(3), wanted.placement));
  }
}

/** `CONSUMER.LEADER.STEPDOWN.<stream>.<consumer>`: a consumer's leader is its stream's leader, so the stream steps down. */
export function stepDownConsumer(call: ApiCall): void {
  const stream = adminOf(call) === null ? null : call.stream(call.token(3));
  if (stream !== null && stream.consumer(call.token(4)) === null) {
    call.refuse(apiErrors.consumerNotFound);
  } else if (stream !== null) {
    stepDownStream(call);
  }
}

/** `STREAM.PEER.REMOVE.<stream>` and `EVACUATE`: a running server keeps its replica until the others have the data. */
export function removePeer(call: ApiCall): void {
  const admin = adminOf(call);
  const wanted = admin !== null && isFilled(call) ? call.decode(peerKind) : null;
  if (admin === null || wanted === null) {
    return;
  }
  const failure =
    wanted.peer === ""
      ? apiErrors.badRequest
      : admin.removePeer(call.account.name, call.token(3), wanted.peer);
  answerDone(call, failure);
}

/**
 * `CONSUMER.PEER.REMOVE.<stream>.<consumer>` and `EVACUATE`: a consumer is placed with its stream, so the stream's replica moves.
 */
export function removeConsumerPeer(call: ApiCall): void {
  const [stream, consumer] = [call.token(3), call.token(4)];
  if (adminOf(call) === null || !isFilled(call)) {
    return;
  }
  if (!call.context.catalog.configs(call.account.name).some(({ name }) => name === stream)) {
    call.refuse(apiErrors.streamNotFound);
    return;
  }
  const subject = `CONSUMER.INFO.${stream}.${consumer}`;
  requestInfo(call.context, call.account.name, subject, (info) => {
    if (info === null) {
      call.refuse(apiErrors.consumerNotFound);
    } else {
      removePeer(call);
    }
  });
}

/** `SERVER.REMOVE` */
export function removeServer(call: ApiCall): void {
  withServer(call, (admin, server) =>
    admin.removeServer(server, (failure) => answerDone(call, failure)),
  );
}

/** `SERVER.EVACUATE` */
export function evacuateServer(call: ApiCall): void {
  withServer(call, (admin, server) => answerDone(call, admin.evacuateServer(server)));
}

/** `META.RESCUE`: every server executes it and replies. */
export function rescueMeta(call: ApiCall): void {
  const admin = leaderOf(call);
  if (admin === null) {
    return;
  }
  const { serverName: server, serverId, isStrict } = call.context;
  const respond = (error: ApiError | null, fields: object = {}): void =>
    call.answer({
      error: error === null ? undefined : errorJson(error),
      server,
      server_id: serverId,
      ...fields,
    });
  const wanted = decodeRequest(call.text, rescueKind, { isStrict });
  if (call.isEmpty) {
    respond(apiErrors.badRequest);
  } else if (wanted.ok) {
    const rescued = admin.rescue(wanted.value.quorum_needed);
    if (rescued.ok) {
      const { before, now } = rescued.value;
      respond(null, { prev_quorum: before, new_quorum: now });
    } else {
      respond(rescued.refusal);
    }
  } else {
    respond(apiErrors.invalidJson(wanted.refusal));
  }
}

/** `ACCOUNT.STREAM.MOVE.<account>.<stream>` */
export function moveStream(call: ApiCall): void {
  const admin = leaderOf(call);
  const wanted = admin === null ? null : call.decode(moveKind);
  const account = wanted === null ? null : accountOf(call);
  if (admin !== null && wanted !== null && account !== null) {
    answerStream(call, account, call.token(4), admin.moveStream(account, call.token(4), wanted));
  }
}

/** `ACCOUNT.STREAM.CANCEL_MOVE.<account>.<stream>` */
export function cancelMoveOf(call: ApiCall): void {
  const admin = leaderOf(call);
  const account = admin === null ? null : accountOf(call);
  if (admin !== null && account !== null) {
    answerStream(call, account, call.token(4), admin.cancelMove(account, call.token(4)));
  }
}

/** `STREAM.CANCEL_MOVE.<stream>` */
export function cancelMove(call: ApiCall): void {
  const admin = adminOf(call);
  if (admin !== null && call.isServed()) {
    const { name } = call.account;
    answerStream(call, name, call.token(2), admin.cancelMove(name, call.token(2)));
  }
}

/** On a standalone server, replies with an error and returns null. */
function adminOf(call: ApiCall): ClusterAdmin | null {
  const { admin } = call.context.catalog;
  if (admin === null) {
    call.refuse(apiErrors.clusterRequired);
  }
  return admin;
}

/** On a standalone server, drops the request without a reply and returns null. */
function leaderOf(call: ApiCall): ClusterAdmin | null {
  const { admin } = call.context.catalog;
  if (admin === null) {
    call.drop();
  }
  return admin;
}

/** Replies with an error and returns false if the body is empty or the account cannot be served. */
function isFilled(call: ApiCall): boolean {
  const isSystem = call.account.isSystem;
  if (!isSystem && !call.isServed()) {
    return false;
  }
  if (call.isEmpty) {
    call.refuse(apiErrors.badRequest);
  }
  return !call.isEmpty;
}

function withServer(call: ApiCall, act: (admin: ClusterAdmin, server: NamedServer) => void): void {
  const admin = leaderOf(call);
  const wanted = admin !== null && isFilled(call) ? call.decode(serverKind) : null;
  if (admin !== null && wanted !== null) {
    act(admin, { name: wanted.peer, peer: wanted.peer_id });
  }
}

/**
 * The account named in the subject, which must be the caller's own unless the caller is the system account. Returns null if the
 * request was rejected or dropped.
 */
function accountOf(call: ApiCall): string | null {
  const name = call.token(3);
  if (name !== call.account.name && !call.account.isSystem) {
    call.drop();
    return null;
  }
  if (call.context.account(name) === null) {
    call.refuse(apiErrors.noAccount);
    return null;
  }
  return name;
}

function answerDone(call: ApiCall, failure: ApiError | null): void {
  if (failure === null) {
    call.answer({ success: true });
  } else {
    call.refuse(failure);
  }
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
  requestInfo(call.context, account, `STREAM.INFO.${stream}`, (info) => {
    if (info === null) {
      call.refuse(apiErrors.clusterNotAvail);
    } else {
      call.answer(info);
    }
  });
}
