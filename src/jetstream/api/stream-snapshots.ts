// Handles the requests to back up and restore a stream: validates them, publishes the advisories
// and starts the transfer. The backup formats are implemented in backup/.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import type { JsonValue } from "../../formats/exact-json.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import {
  bits64,
  decodeRequest,
  flag,
  integer,
  type Kind,
  listOf,
  plainText,
  sequence,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import {
  parseRestoreGaps,
  restoreGapsHeader,
  restoreGapsKey,
  restoreGapsText,
  restoreProbeField,
  restoreProbeHeader,
} from "../../protocol/restore-extension.ts";
import { snapshotExtensionField, snapshotHeaders } from "../../protocol/snapshot-extension.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { apiErrors } from "../api-error.ts";
import type { IncrementRequest } from "../backup/backup-trailer.ts";
import { BackupWriter } from "../backup/backup-writer.ts";
import { isReservedDestination } from "../reserved-destination.ts";
import { streamConfigJson, streamConfigKind } from "../stream/config/stream-config-json.ts";
import { type ApiCall, errorJson } from "./api-call.ts";
import type { ApiStream, StreamRestore } from "./api-context.ts";
import { checkBucket } from "./bucket-checks.ts";
import { RestoreReceiver } from "./restore-receiver.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { stateJson, streamInfoJson } from "./stream-info.ts";
import { changeOf, pathSeparators } from "./streams.ts";

const chunkBounds = { min: 1024, max: 1 << 20, usual: 128 << 10 };
const windowBounds = { min: 1024, max: 32 << 20, usual: 8 << 20 };
const createdType = "io.nats.jetstream.api.v1.stream_create_response";

export const snapshotKind: Kind<{
  readonly deliver_subject: string;
  readonly no_consumers: boolean;
  readonly chunk_size: number;
  readonly window_size: number;
  readonly jsck: boolean;
}> = shape("server.JSApiStreamSnapshotRequest", {
  deliver_subject: plainText,
  no_consumers: flag,
  chunk_size: integer,
  window_size: integer,
  jsck: flag,
});

/** Accepts any JSON value without checking it. */
const anything: Kind<JsonValue> = { zero: null, typeName: "any", read: (value) => value };

export function isRestoreRequest(text: string): boolean {
  return decodeRequest(text, restoreKind, { isStrict: true }).ok;
}

const restoreKind = shape("server.JSApiStreamRestoreRequest", {
  config: streamConfigKind,
  state: shape("server.StreamState", {
    messages: bits64,
    bytes: bits64,
    first_seq: sequence,
    first_ts: timeNanos,
    last_seq: sequence,
    last_ts: timeNanos,
    num_subjects: integer,
    subjects: anything,
    num_deleted: integer,
    deleted: listOf(bits64),
    lost: anything,
    consumer_count: integer,
  }),
});

/** `STREAM.SNAPSHOT.<stream>` */
export function snapshotStream(call: ApiCall): void {
  const stream = call.stream(call.token(2));
  const wanted = stream === null ? null : call.decode(snapshotKind);
  if (stream === null || wanted === null) {
    return;
  }
  const to = wanted.deliver_subject;
  if (!isValidSubject(to) || hasWildcard(to) || isReservedDestination(to)) {
    call.refuse(apiErrors.snapshotDeliverSubjectInvalid);
    return;
  }
  sendSnapshot(call, stream, wanted);
}

function within(bounds: typeof chunkBounds, wanted: number): number {
  return Math.min(Math.max(bounds.min, wanted === 0 ? bounds.usual : wanted), bounds.max);
}

/** Returns null if the request is for a backup in the standard format. */
function incrementOf(call: ApiCall, stream: ApiStream): IncrementRequest | null {
  const after = call.header(snapshotHeaders.after) ?? "";
  const resumed = call.header(snapshotHeaders.resume);
  const isPausing = call.header(snapshotHeaders.pause) !== null;
  if (!(isPausing || /^\d{1,16}$/.test(after))) {
    return null;
  }
  const { access } = stream;
  return {
    after: isPausing ? null : Math.min(Number(after), access.store.state.lastSequence),
    describe: () => ({
      config: streamConfigJson(access.config),
      state: stateJson(stream),
      created: goTime(access.createdNanos),
    }),
    resumeRetention: () => resumed !== null && access.retentionPauses?.end(resumed) === true,
  };
}

/** The subscription of a client on another server may arrive after its request. */
function pauseRetention({ account }: ApiCall, { access }: ApiStream, subject: string): void {
  let wasSubscribed = account.accountClient.hasListener(subject);
  access.retentionPauses?.begin(subject, () => {
    const isSubscribed = account.accountClient.hasListener(subject);
    wasSubscribed ||= isSubscribed;
    return isSubscribed || !wasSubscribed;
  });
}

function sendSnapshot(call: ApiCall, stream: ApiStream, wanted: typeof snapshotKind.zero): void {
  const { context, account } = call;
  const { log, clock, timers, s2, copyBytes } = context;
  const { name, config, store } = stream.access;
  const where = `'${account.name} > ${name}'`;
  const increment = incrementOf(call, stream);
  // Increments are frequent and cover every stream, so only full copies are announced.
  const isAnnounced = increment === null || (increment.after === 0 && store.state.messages > 0);
  const level = isAnnounced ? "notice" : "debug";
  log[level](`Starting snapshot for stream ${where}`);
  if (increment?.after === null) {
    pauseRetention(call, stream, wanted.deliver_subject);
  }
  const began = clock.wallNanos();
  const state = stateJson(stream);
  const hasConsumers = !wanted.no_consumers;
  const writer = new BackupWriter(stream, state, hasConsumers, began, s2, increment, copyBytes);
  const extension = omitEmpty(increment !== null);
  const reply = { config: streamConfigJson(config), state, [snapshotExtensionField]: extension };
  if (isAnnounced) {
    call.answer(reply);
    advise(call, "snapshot_create", { stream: name, state });
  } else {
    call.answerUncounted(reply);
  }
  const chunkBytes = within(chunkBounds, wanted.chunk_size);
  new SnapshotSender({
    cause: call.cause,
    accountClient: account.accountClient,
    timers,
    writer,
    deliverSubject: wanted.deliver_subject,
    ackSubject: `$JS.SNAPSHOT.ACK.${name}.${context.newId()}`,
    chunkBytes,
    windowBytes: Math.max(chunkBytes, within(windowBounds, wanted.window_size)),
    onEnd: (failure) => {
      if (isAnnounced) {
        const span = { start: goTime(began), end: goTime(clock.wallNanos()) };
        advise(call, "snapshot_complete", { stream: name, ...span }, failure);
      }
      if (failure === null) {
        log[level](`Completed snapshot for stream ${where}`);
      } else {
        log.warn(`Snapshot for stream ${where} failed: ${failure}`);
      }
    },
  }).start();
}

/** `STREAM.RESTORE.<stream>` */
export function restoreStream(call: ApiCall): void {
  const wanted = call.decode(restoreKind);
  if (wanted === null) {
    return;
  }
  const name = call.token(2);
  const gaps = restoreGapsText(parseRestoreGaps(call.header(restoreGapsHeader) ?? ""));
  const config = {
    ...wanted.config,
    name: wanted.config.name || name,
    ...(gaps !== "" && { metadata: { ...wanted.config.metadata, [restoreGapsKey]: gaps } }),
  };
  if (config.name !== name) {
    call.refuse(apiErrors.streamMismatch);
  } else if (pathSeparators.test(name)) {
    call.refuse(apiErrors.streamNameContainsPathSeparators);
  } else if (checkBucket(call, config)) {
    const { first_seq: first, last_seq: last } = wanted.state;
    const onReady = call.afterChange<StreamRestore>((restore) => {
      restore.expectedBytes = Number(wanted.state.bytes);
      const refusal = restore.refusal();
      if (refusal === null) {
        receiveBackup(call, restore, first, last);
      } else {
        restore.abandon();
        call.refuse(refusal);
      }
    });
    const relay = { request: call.request, onReply: (json: string): void => call.relay(json) };
    call.context.catalog.restore(changeOf(call, config, false), onReady, relay);
  }
}

function receiveBackup(
  call: ApiCall,
  restore: StreamRestore,
  firstSequence: number,
  lastSequence: number,
): void {
  const { context, account } = call;
  const { log, clock, timers } = context;
  const { name } = restore.config;
  const where = `'${account.name} > ${name}'`;
  const began = clock.wallNanos();
  const nowMicros = Number(began / bigNanosPerMicro);
  const subject = `$JS.SNAPSHOT.RESTORE.${name}.${context.newId()}`;
  const probeSubject = call.header(restoreProbeHeader) === null ? undefined : `${subject}_probe`;
  log.notice(`Starting restore for stream ${where}`);
  advise(call, "restore_create", { stream: name });
  new RestoreReceiver({
    cause: call.cause,
    accountClient: account.accountClient,
    timers,
    work: context.work,
    s2: context.s2,
    restore,
    wanted: { firstSequence, lastSequence, nowMicros },
    subject,
    probeSubject,
    replyOf: (error, stream) =>
      goJson({
        type: createdType,
        ...(error === null ? {} : { error: errorJson(error) }),
        ...(stream === null ? {} : streamInfoJson(context, stream, { form: "create" })),
      }),
    onEnd: (failure, bytes) => {
      const span = { start: goTime(began), end: goTime(clock.wallNanos()) };
      advise(call, "restore_complete", { stream: name, ...span, bytes });
      if (failure === null) {
        log.notice(`Completed restore of ${bytes} bytes for stream ${where}`);
      } else {
        log.warn(`Restore failed for ${bytes} bytes for stream ${where}: ${failure}`);
      }
    },
  }).start();
  call.answer({ deliver_subject: subject, [restoreProbeField]: probeSubject });
}

function advise(
  { context, account, client }: ApiCall,
  kind: string,
  event: { readonly stream: string } & Readonly<Record<string, unknown>>,
  error: string | null = null,
): void {
  const subject = `$JS.EVENT.ADVISORY.STREAM.${kind.toUpperCase()}.${event.stream}`;
  account.advisories.send(subject, `io.nats.jetstream.advisory.v1.${kind}`, {
    ...event,
    stream: event.stream,
    client,
    domain: omitEmpty(context.settings.domain),
    error: error ?? undefined,
  });
}
