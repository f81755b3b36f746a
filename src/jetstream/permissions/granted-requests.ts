// Limits the JetStream requests that a stream grant opens to the user's own subjects and consumers.
// Filters are narrowed to the granted subjects, and consumer names get the user's prefix, so the
// server that executes a request needs no knowledge of users.

import type { Grants } from "../../accounts/permissions.ts";
import { utf8Text } from "../../base/bytes.ts";
import { compareText, utf8Bytes, utf8Length } from "../../base/text.ts";
import {
  allowed,
  denied,
  type InspectedPublish,
  type Inspection,
} from "../../broker/session/publish-inspection.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { decodeText } from "../../formats/json-kinds.ts";
import { headerValue } from "../../protocol/headers.ts";
import { collide, intersection, isSubset } from "../../subjects/overlap.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { namesKind, namesLimit } from "../api/stream-lists.ts";
import { infoKind } from "../api/streams.ts";
import { filtersOf } from "../consumer/config/consumer-config.ts";
import {
  consumerConfigJson,
  decodeConsumerRequest,
} from "../consumer/config/consumer-config-json.ts";
import { grantHeader } from "../consumer/receive/next-handler.ts";
import { requestShape } from "../stream/read/direct-get-request.ts";

/**
 * The most filters of a consumer under a grant, before and after narrowing. They are compared in
 * pairs.
 */
const maxGrantedFilters = 256;

/**
 * Leaves space for the longest names of a stream and a consumer. The fabric does not check the
 * length of a replaced subject.
 */
const maxNarrowedSubjectBytes = 1024;

interface GrantedRequest {
  /** The subject up to and including the stream's name. */
  readonly head: string;
  /** The tokens after the stream's name. */
  readonly rest: readonly string[];
  readonly body: Uint8Array;
  /** The patterns that the user may read in this stream. */
  readonly readable: readonly string[];
  readonly consumerPrefix: string;
  newName(): string;
}

const outsideGrant: Inspection = denied("it is not limited to the granted subjects");

/** The handlers by the part of the subject before the stream's name. */
const handlers: readonly (readonly [string, (request: GrantedRequest) => Inspection])[] = [
  ["$JS.API.CONSUMER.MSG.NEXT.", pull],
  ["$JS.API.DIRECT.GET.", getMessage],
  ["$JS.API.STREAM.MSG.GET.", getMessage],
  ["$JS.API.STREAM.INFO.", showStream],
  ["$JS.API.CONSUMER.CREATE.", createConsumer],
  ["$JS.API.CONSUMER.DURABLE.CREATE.", createConsumer],
  ["$JS.API.CONSUMER.INFO.", useConsumer],
  ["$JS.API.CONSUMER.DELETE.", useConsumer],
];

/**
 * The number of tokens in an acknowledgement and a flow control response that name no domain and
 * account.
 */
const shortFormTokens = { ack: 9, flowControl: 5 };

/** Returns null if this server does not know the stream. */
type SubjectsOfStream = (name: string) => readonly string[] | null;

/** The subject must be one of `subjectsOfGrant`. */
export function narrowRequest(
  { consumerPrefix, streams }: Grants,
  { subject, headers, body }: InspectedPublish,
  newName: () => string,
  subjectsOf: SubjectsOfStream,
): Inspection {
  if (headers.length > 0 && headerValue(headers, "Nats-Trace-Dest") !== null) {
    return denied("a request under a grant cannot be traced");
  }
  if (subject === "$JS.API.STREAM.NAMES") {
    return listStreams(streams, body, subjectsOf);
  }
  const [start, handler] = handlers.find(([prefix]) => subject.startsWith(prefix)) ?? [];
  if (start === undefined || handler === undefined) {
    return subject === "$JS.API.INFO" ? allowed : respondToConsumer(subject, consumerPrefix);
  }
  const [stream = "", ...rest] = subject.slice(start.length).split(".");
  const readable = streams.filter(({ name }) => name === stream).flatMap(({ read }) => read);
  const result = handler({ head: start + stream, rest, body, readable, consumerPrefix, newName });
  return result.kind === "narrowed" && utf8Length(result.subject) > maxNarrowedSubjectBytes
    ? denied("the consumer's name is too long")
    : result;
}

/**
 * The API would list every stream, so the response is built from the grants. A stream that is not
 * known here may be behind a link.
 */
function listStreams(
  streams: Grants["streams"],
  body: Uint8Array,
  subjectsOf: SubjectsOfStream,
): Inspection {
  const decoded = decodeText(body.length === 0 ? "{}" : utf8Text(body), namesKind);
  if (!decoded.ok) {
    return denied(`the request is invalid: ${decoded.refusal}`);
  }
  const { subject } = decoded.value;
  const overlaps = (patterns: readonly string[] | null): boolean =>
    patterns?.some((pattern) => collide(pattern, subject)) ?? false;
  const known = streams.filter(({ name }) => subject === "" || overlaps(subjectsOf(name)));
  const found =
    known.length > 0
      ? known
      : streams.filter(({ name, read }) => subjectsOf(name) === null && overlaps(read));
  const names = [...new Set(found.map(({ name }) => name))].sort(compareText);
  const offset = Math.min(Math.max(decoded.value.offset, 0), names.length);
  const response = goJson({
    type: "io.nats.jetstream.api.v1.stream_names_response",
    total: names.length,
    offset,
    limit: namesLimit,
    streams: offset === names.length ? null : names.slice(offset, offset + namesLimit),
  });
  return { kind: "responded", response };
}

/**
 * Handles an acknowledgement or a flow control response. The server issued its subject, so it has
 * the consumer's full name.
 */
function respondToConsumer(subject: string, consumerPrefix: string): Inspection {
  const tokens = subject.split(".");
  const isShort = tokens.length === shortFormTokens[tokens[1] === "ACK" ? "ack" : "flowControl"];
  return tokens[isShort ? 3 : 5]?.startsWith(consumerPrefix)
    ? allowed
    : denied("the consumer does not belong to the user");
}

/**
 * Clients use either the name that they chose or the one in the server's response, so both must
 * select the same consumer.
 */
function ownName({ consumerPrefix }: GrantedRequest, name: string): string {
  return name === "" || name.startsWith(consumerPrefix) ? name : consumerPrefix + name;
}

function useConsumer(request: GrantedRequest): Inspection & { readonly kind: "narrowed" } {
  const [name = ""] = request.rest;
  return { kind: "narrowed", subject: `${request.head}.${ownName(request, name)}` };
}

/**
 * The grant may have shrunk since the consumer was created. The fabric withholds the messages
 * beyond it in any case. The header lets the consumer reject the pull, so that the user learns of
 * it.
 */
function pull(request: GrantedRequest): Inspection {
  const header = [grantHeader, request.readable.join(" ")] as const;
  return { ...useConsumer(request), body: request.body.slice(), header };
}

function createConsumer(request: GrantedRequest): Inspection {
  const decoded = decodeConsumerRequest(utf8Text(request.body), { isStrict: true });
  if (!decoded.ok) {
    return denied(`the request is invalid: ${decoded.refusal}`);
  }
  const { stream, config, action, isPedantic } = decoded.value;
  const wanted = filtersOf(config);
  const filters = narrowed(wanted.length === 0 ? [">"] : wanted, request.readable);
  if (filters === null) {
    return denied(`the consumer would have more than ${maxGrantedFilters} filters`);
  }
  const [first] = filters;
  // The consumers of mirrors and sources are exempt from limits and from the rules of work queues.
  if (first === undefined || config.direct || config.sourcing) {
    return outsideGrant;
  }
  const [named] = request.rest;
  const own = consumerConfigJson({
    ...config,
    name: ownName(request, named ?? (config.name || request.newName())),
    durable: ownName(request, config.durable),
    // Clients check that the response has `filter_subjects` if the request had it.
    ...(filters.length === 1 && config.filterSubjects.length === 0
      ? { filterSubject: first }
      : { filterSubject: "", filterSubjects: filters }),
  });
  const json = { stream_name: stream, config: own, action: omitEmpty(action) };
  return {
    kind: "narrowed",
    subject: named === undefined ? request.head : `${request.head}.${ownName(request, named)}`,
    body: utf8Bytes(goJson({ ...json, pedantic: isPedantic })),
  };
}

/**
 * Returns the readable parts of the filters, none of which contains another, or null if there are
 * too many.
 */
function narrowed(filters: readonly string[], readable: readonly string[]): string[] | null {
  if (filters.length > maxGrantedFilters) {
    return null;
  }
  const parts = new Set<string>();
  for (const filter of filters.filter(isValidSubject)) {
    for (const part of readable.flatMap((pattern) => intersection(filter, pattern) ?? [])) {
      parts.add(part);
    }
    if (parts.size > maxGrantedFilters) {
      return null;
    }
  }
  const all = [...parts];
  return all.filter((part) => !all.some((other) => other !== part && contains(other, part)));
}

/** `collide` rules out most pairs without allocating. */
function contains(outer: string, inner: string): boolean {
  return collide(outer, inner) && isSubset(inner, outer);
}

/**
 * A request by sequence or time alone is denied, because only the stream knows the subject of that
 * message.
 */
function getMessage({ rest, body, readable }: GrantedRequest): Inspection {
  const decoded = decodeText(body.length === 0 ? "{}" : utf8Text(body), requestShape);
  if (!decoded.ok) {
    return denied(`the request is invalid: ${decoded.refusal}`);
  }
  const { seq, start_time: time, last_by_subj, next_by_subj, multi_last } = decoded.value;
  const single = [rest.join("."), last_by_subj, next_by_subj].filter((subject) => subject !== "");
  const subjects = single.concat(multi_last);
  const isByPosition = (seq !== 0 || time !== null) && next_by_subj === "";
  const isOwn =
    subjects.length > 0 &&
    subjects.length <= maxGrantedFilters &&
    subjects.every((subject) => readable.some((pattern) => contains(pattern, subject)));
  return isOwn && !isByPosition ? allowed : outsideGrant;
}

function showStream({ head, body, readable }: GrantedRequest): Inspection {
  const decoded = decodeText(body.length === 0 ? "{}" : utf8Text(body), infoKind);
  if (!decoded.ok) {
    return denied(`the request is invalid: ${decoded.refusal}`);
  }
  if (decoded.value.subjects_filter === "") {
    return allowed;
  }
  const [filter, second] = narrowed([decoded.value.subjects_filter], readable) ?? [];
  if (filter === undefined || second !== undefined) {
    return outsideGrant;
  }
  const json = goJson({ ...decoded.value, subjects_filter: filter });
  return { kind: "narrowed", subject: head, body: utf8Bytes(json) };
}
