// Handles the requests that create, update, show, purge and delete one stream.

import type { Gradual } from "../../base/gradual.ts";
import { plural } from "../../base/plural.ts";
import { GradualValue } from "../../formats/gradual-json.ts";
import { flag, integer, type Kind, plainText, sequence, shape } from "../../formats/json-kinds.ts";
import { closureOf } from "../../protocol/migration-copy.ts";
import { apiErrors } from "../api-error.ts";
import { withStreamLevel } from "../asset-level.ts";
import { deletionRefusal, purgeRefusal } from "../protection.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { decodeStreamRequest, type StreamRequest } from "../stream/config/stream-config-json.ts";
import type { ApiCall } from "./api-call.ts";
import type { StreamChange } from "./api-context.ts";
import { checkBucket } from "./bucket-checks.ts";
import { streamMigrationJson } from "./migration-requests.ts";
import { labelOf, streamDeletion, streamUpdate } from "./removals.ts";
import {
  countSubjects,
  maxSubjectDetails,
  type SubjectPage,
  streamInfoJson,
} from "./stream-info.ts";

export const infoKind: Kind<{
  readonly offset: number;
  readonly deleted_details: boolean;
  readonly subjects_filter: string;
}> = shape("server.JSApiStreamInfoRequest", {
  offset: integer,
  deleted_details: flag,
  subjects_filter: plainText,
});

const purgeKind = shape("server.JSApiStreamPurgeRequest", {
  seq: sequence,
  filter: plainText,
  keep: sequence,
});

export const pathSeparators: RegExp = /[\\/]/;

/** `STREAM.CREATE.<stream>` */
export function createStream(call: ApiCall): void {
  const request = streamRequest(call);
  if (request === null) {
    return;
  }
  const { config, isPedantic } = request;
  if (pathSeparators.test(config.name)) {
    call.refuse(apiErrors.streamNameContainsPathSeparators);
  } else if (config.sealed) {
    call.refuse(apiErrors.streamInvalidConfig("stream configuration for create can not be sealed"));
  } else if (config.mirrorDirect && config.mirror === null) {
    call.refuse(apiErrors.streamInvalidConfig("stream has no mirror but does have mirror direct"));
  } else if (checkBucket(call, config)) {
    const onDone = (info: string): void => call.answerEncoded(info, { did_create: true });
    call.context.catalog.create(changeOf(call, config, isPedantic), call.afterChange(onDone));
  }
}

/** `STREAM.UPDATE.<stream>` */
export function updateStream(call: ApiCall): void {
  const request = streamRequest(call);
  if (request !== null && checkBucket(call, request.config)) {
    const change = changeOf(call, request.config, request.isPedantic);
    const log = streamUpdate(call, request.config);
    call.context.catalog.update(
      change,
      call.afterChange((info) => {
        log(info);
        call.answerEncoded(info, {});
      }),
    );
  }
}

/** `STREAM.INFO.<stream>` */
export function streamInfo(call: ApiCall): void {
  const wanted = call.decodeOptional(infoKind);
  const stream = wanted === null ? null : call.stream(call.token(2));
  if (wanted === null || stream === null) {
    return;
  }
  const offset = Math.max(wanted.offset, 0);
  const answer = ({ subjects, total }: SubjectPage): void => {
    const isPaged = total > 0;
    const fields = {
      total,
      offset: isPaged ? offset : 0,
      limit: isPaged ? maxSubjectDetails : 0,
      ...streamInfoJson(call.context, stream, {
        form: "info",
        hasDeletedDetails: wanted.deleted_details,
        nearClusters: call.nearClusters,
        subjects,
      }),
      midge_migration: streamMigrationJson(call, stream),
    };
    // The reply waits for the sync, so that every message it counts is readable and cannot be lost.
    stream.whenDurable(() =>
      subjects === undefined && !wanted.deleted_details
        ? call.answer(fields)
        : call.charged(() => call.context.work.run("stream info", answerLongInfo(call, fields))),
    );
  };
  if (wanted.subjects_filter === "") {
    answer({ subjects: undefined, total: 0 });
  } else {
    call.context.work.run(
      "stream info",
      countSubjects(call, stream, wanted.subjects_filter, offset, answer),
    );
  }
}

/** Sends stream info whose state lists subjects or deleted sequences. */
function answerLongInfo(call: ApiCall, fields: Readonly<Record<string, unknown>>): Gradual<void> {
  // Only a direct property can make the reply gradual, and the lists are inside the state.
  const state = new GradualValue(function* () {
    yield;
    return fields["state"];
  });
  return call.answerGradually({ ...fields, state });
}

/** `STREAM.DELETE.<stream>` */
export function deleteStream(call: ApiCall): void {
  const log = streamDeletion(call, call.account.name, call.token(2));
  const onDone = call.afterChange<null>(() => {
    log();
    call.conclude(null);
  });
  call.context.catalog.delete(call.account.name, call.token(2), onDone, deletionRefusal);
}

/** `STREAM.PURGE.<stream>` */
export function purgeStream(call: ApiCall): void {
  const wanted = call.decodeOptional(purgeKind);
  if (wanted === null || !call.check(wanted.seq === 0 || wanted.keep === 0, apiErrors.badRequest)) {
    return;
  }
  const stream = call.stream(call.token(2));
  if (stream === null) {
    return;
  }
  const { config } = stream.access;
  const closure = closureOf(config.metadata);
  const protection = purgeRefusal(config, wanted.filter);
  if (config.sealed) {
    call.refuse(apiErrors.streamSealed);
  } else if (closure !== null) {
    call.refuse(apiErrors.streamPurgeFailed(closure.reason));
  } else if (config.denyPurge) {
    call.refuse(apiErrors.streamPurgeFailed("stream purge not permitted"));
  } else if (protection !== null) {
    call.refuse(protection);
  } else {
    const { seq, keep, filter } = wanted;
    stream.access.purge(
      { filter, sequence: seq, keep, shouldYield: call.shouldYield },
      (error, purged, restBelow = 0) => {
        const part = filter === "" ? "" : ` on ${JSON.stringify(filter)}`;
        if (error === null || purged > 0) {
          call.logRemoval({
            kind: "purge",
            stream: labelOf(stream),
            text: `stream '${labelOf(stream)}' was purged of ${plural(purged, "message")}${part}`,
            messages: purged,
            isRoutine: isOneKey(filter),
          });
        }
        call.concludePurge(error, purged, restBelow === 0 ? null : { filter, seq: restBelow });
      },
    );
  }
}

/** Clients purge one subject whenever they replace an object or compact a key. */
function isOneKey(filter: string): boolean {
  return /^\$(?:KV|O)\./.test(filter) && !/[*>]/.test(filter);
}

/** Decodes a create or update request. If it is invalid, replies with an error and returns null. */
function streamRequest(call: ApiCall): StreamRequest | null {
  const request = call.decoded(decodeStreamRequest(call.text, call.context.settings));
  const isNamed = request?.config.name === call.token(2);
  return request !== null && call.check(isNamed, apiErrors.streamMismatch) ? request : null;
}

export function changeOf(call: ApiCall, wanted: StreamConfig, isPedantic: boolean): StreamChange {
  const { account, nearClusters: near } = call;
  return { account, config: withStreamLevel(wanted), isPedantic, near };
}
