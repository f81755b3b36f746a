// Checks the headers and API requests with which a restricted user could make JetStream write to, erase or reveal other subjects.
// It runs on the user's own server, which is the only one that knows the permissions, whether or not that server has JetStream.

import type { Permissions } from "../../accounts/permissions.ts";
import { readableText } from "../../base/byte-text.ts";
import { utf8Text } from "../../base/bytes.ts";
import type { Result } from "../../base/result.ts";
import {
  type Aliases,
  allowed,
  denied,
  type InspectedPublish,
  type Inspection,
} from "../../broker/session/publish-inspection.ts";
import { tracingDisabled } from "../../broker/trace/trace-headers.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { decodeRequest, type Kind, type Strictness } from "../../formats/json-kinds.ts";
import { headerEntries } from "../../protocol/headers.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import { snapshotKind } from "../api/stream-snapshots.ts";
import { infoKind } from "../api/streams.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { decodeConsumerRequest } from "../consumer/config/consumer-config-json.ts";
import { deadLetterSubjectOf } from "../consumer/config/dead-letter-config.ts";
import { isFastBatchReply } from "../stream/batch/fast-batch-reply.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { decodeStreamRequest } from "../stream/config/stream-config-json.ts";
import { narrowRequest } from "./granted-requests.ts";

/** What a user may do with the subjects of the stream that stores a message. */
type StreamRights = Pick<Permissions, "mayPublishAll" | "mayReadAll">;
type HeaderRule = (rights: StreamRights, value: string, permissions: Permissions) => boolean;

/** A user's permissions name the subjects of the user's own account, and grant nothing in an exporter's streams. */
const noRights: StreamRights = { mayPublishAll: () => false, mayReadAll: () => false };

/** The headers that reach beyond the message's own subject, each with the condition under which a confined user may send it. */
const headerRules: ReadonlyMap<string, HeaderRule> = new Map<string, HeaderRule>([
  ["Nats-Rollup", (user, value) => value.toLowerCase() === "sub" || user.mayPublishAll(">")],
  ["Nats-Batch-Id", mayBatch],
  // A stream also takes the reply subject of a fast batch from this header.
  ["Nats-Request-Info", (user, info) => !info.includes(".$FI") || mayBatch(user)],
  ["Nats-Schedule-Target", (user, subject) => user.mayPublishAll(subject)],
  ["Nats-Scheduler", (user, subject) => user.mayPublishAll(subject)],
  ["Nats-Schedule-Source", (user, subject) => user.mayReadAll(subject)],
  ["Nats-Expected-Last-Subject-Sequence-Subject", mayKnow],
  // The error for a wrong id contains the id of the stream's last message.
  ["Nats-Expected-Last-Msg-Id", (user) => user.mayReadAll(">")],
  [
    "Nats-Trace-Dest",
    (_, subject, user) => subject === tracingDisabled || user.mayTraceTo(subject),
  ],
  ["Nmqtt-Reply", (_, subject, user) => user.mayDirectTo(subject)],
]);

/** Returns why the request is denied, or null. */
type RequestRule = (permissions: Permissions, text: string, rights: StreamRights) => string | null;

const consumerRule = ruleFor(decodeConsumerRequest, (user, { config }, rights) =>
  consumerError(user, config, rights),
);
const streamRule = ruleFor(decodeStreamRequest, (_, { config }, rights) =>
  streamError(rights, config),
);
const restoreRule: RequestRule = () => "a confined user may not restore a stream";
const snapshotRule = ruleFor(decoderOf(snapshotKind), (user, request) =>
  deliveryError(user, request.deliver_subject),
);
const infoRule = ruleFor(decoderOf(infoKind), (_, { subjects_filter: filter }, rights) =>
  filter === "" || mayKnow(rights, readableText(filter)) ? null : forbidden("the filter", filter),
);

/** The rules by a part of the request's subject. The prefix is not compared, because a linked server can give the API any other. */
const requestRules: readonly (readonly [tokens: string, rule: RequestRule])[] = [
  [".CONSUMER.CREATE.", consumerRule],
  [".CONSUMER.DURABLE.CREATE.", consumerRule],
  [".STREAM.CREATE.", streamRule],
  [".STREAM.UPDATE.", streamRule],
  [".STREAM.RESTORE.", restoreRule],
  [".STREAM.TIER.RESTORE.", restoreRule],
  [".STREAM.SNAPSHOT.", snapshotRule],
  [".STREAM.INFO.", infoRule],
];

/** `newName` generates a name for a consumer that has none. */
export function inspectForJetStream(
  permissions: Permissions,
  publish: InspectedPublish,
  aliases: Aliases,
  newName: () => string,
): Inspection {
  const subject = readableText(publish.subject);
  const grants = permissions.grantsBehind(subject);
  const rights = permissions.isConfined && aliases?.length !== 1 ? noRights : permissions;
  let error = permissions.isConfined ? headersError(rights, permissions, publish.headers) : null;
  if (permissions.isConfined && isFastBatchReply(publish.reply) && !mayBatch(rights)) {
    error ??= "a fast batch is not permitted";
  }
  // A grant opens no other request that writes, and `narrowRequest` limits what it reveals.
  const isFullyChecked = permissions.isConfined && grants === null;
  error ??= isFullyChecked ? wildcardError(permissions, subject) : null;
  for (const [tokens, rule] of requestRules) {
    const mayApply = aliases?.some((alias) => alias.includes(tokens)) ?? true;
    if ((isFullyChecked || rule === consumerRule) && mayApply) {
      error ??= rule(permissions, utf8Text(publish.body), rights);
    }
  }
  if (error !== null) {
    return denied(error);
  }
  return grants === null ? allowed : narrowRequest(grants, publish, newName);
}

/** All publishers of a stream share its batch ids and its limit on open batches. */
function mayBatch(permissions: StreamRights): boolean {
  return permissions.mayPublishAll(">");
}

/** Permissions match `*` and `>` in a published subject literally, but JetStream uses a part of some subjects as a filter. */
function wildcardError(permissions: Permissions, subject: string): string | null {
  return hasWildcard(subject) && !permissions.mayPublishAll(subject)
    ? "its wildcards match subjects that are not permitted"
    : null;
}

/** Every occurrence of a header is checked, so that the result does not depend on which one a server reads. */
function headersError(
  rights: StreamRights,
  permissions: Permissions,
  block: Uint8Array,
): string | null {
  const broken = headerEntries(block).find(
    ([name, value]) =>
      value !== "" && headerRules.get(name)?.(rights, value, permissions) === false,
  );
  return broken === undefined
    ? null
    : `the header ${broken[0]}: ${goQuote(broken[1])} is not permitted`;
}

/** Whether the user may learn which of these subjects have messages. */
function mayKnow(permissions: StreamRights, pattern: string): boolean {
  return permissions.mayReadAll(pattern) || permissions.mayPublishAll(pattern);
}

type Decoder<Request> = (text: string, strictness: Strictness) => Result<Request, string>;

function decoderOf<Request>(kind: Kind<Request>): Decoder<Request> {
  return (text, strictness) => decodeRequest(text, kind, strictness);
}

/**
 * The server that executes a request may be strict or not, and each mode accepts texts that the other rejects. A request that
 * neither accepts is denied to a confined user, because a linked nats-server might read it.
 */
function ruleFor<Request>(
  decode: Decoder<Request>,
  errorOf: (permissions: Permissions, request: Request, rights: StreamRights) => string | null,
): RequestRule {
  return (permissions, text, rights) => {
    const strict = decode(text, { isStrict: true });
    const request = strict.ok ? strict : decode(text, { isStrict: false });
    if (request.ok) {
      return errorOf(permissions, request.value, rights);
    }
    return permissions.isConfined ? `the request is invalid: ${request.refusal}` : null;
  };
}

/** nats-server has no dead letters, so their subject is checked even if the user is not confined. */
function consumerError(
  permissions: Permissions,
  config: ConsumerConfig,
  rights: StreamRights,
): string | null {
  const subject = deadLetterSubjectOf(config);
  if (subject !== "" && !rights.mayPublishAll(readableText(subject))) {
    return forbidden("the dead letter subject", subject);
  }
  return permissions.isConfined ? deliveryError(permissions, config.deliverSubject) : null;
}

function deliveryError(permissions: Permissions, subject: string): string | null {
  return subject === "" || permissions.mayDirectTo(readableText(subject))
    ? null
    : `${forbidden("delivery to", subject)}, because it is not the user's inbox`;
}

/** A stream receives the messages on its subjects, which default to its name. */
function streamError(rights: StreamRights, config: StreamConfig): string | null {
  const { name, subjects, republish, subjectTransform, mirror, sources } = config;
  if (republish !== null || subjectTransform !== null || mirror !== null || sources.length > 0) {
    return "a confined user may not set republish, subject_transform, mirror or sources";
  }
  const foreign = (subjects.length === 0 ? [name] : subjects).find(
    (subject) => !rights.mayReadAll(readableText(subject)),
  );
  return foreign === undefined ? null : forbidden("the stream subject", foreign);
}

function forbidden(what: string, subject: string): string {
  return `${what} ${goQuote(readableText(subject))} is not permitted`;
}
