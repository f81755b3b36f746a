// Defines the headers by which mirrors and sources track their origins: Nats-Stream-Source,
// including its older forms, which records where a sourced message came from, and the identity of
// the origin stream. It also builds the index name, which distinguishes sources of the same stream
// by their filters and destinations.

import { bytesAsLatin1 } from "../../../base/latin1-text.ts";
import { goTime } from "../../../formats/go-time.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import { SourceSelection } from "./source-selection.ts";

const everything = ">";
/** Separates multiple filters or destinations of one source. */
const separator = "\f";
const ackPrefix = "$JS.ACK.";
const ackTokens = 9;
const longAckTokens = 11;
const digitsOnly = /^\d+$/;

/** Hashes a name to a few letters and digits. */
export type HashOf = (name: string) => string;

export interface SourcePosition {
  /** The origin's name, followed by the hash of its API prefix if it is external. */
  readonly stream: string;
  /** "" if the header has an older form without it. */
  readonly indexName: string;
  readonly sequence: number;
  /** The identity of the origin stream, or "" if the header has none. */
  readonly identity: string;
}

/** In a request, the expected identity, or "" for any. In a response, the actual identity. */
export const identityHeader = "Nats-Stream-Identity";
/**
 * In a request, the last sequence that the requester has taken. In an error response, the stream's
 * last sequence.
 */
export const lastSequenceHeader = "Nats-Last-Stream";
/**
 * In a response: the sequence and the timestamp in microseconds of the origin's last message up to
 * the requester's last sequence, or "0 0". It saves the requester from reading that message.
 */
export const previousHeader = "Midge-Previous";
/** In a response: the origin's retention policy. */
export const retentionHeader = "Midge-Retention";
/** The ID of the server of a mirror or source. It asks a Midge origin to pace the consumer. */
export const readerHeader = "Midge-Reader";
/**
 * In a flow control response: when the request arrived, in milliseconds on the reader's monotonic
 * clock.
 */
export const arrivalHeader = "Midge-Arrival";

/**
 * The name under which a source's position is stored. It is that of nats-server, except for the
 * hashes of a non-ASCII API prefix or consumer name.
 */
export function sourceIndexName(source: StreamSourceConfig, hashOf: HashOf): string {
  return natsIndexName(source, (text) => hashOf(bytesAsLatin1(text)));
}

/** `<stream>[:<hash>][:C=<hash>] <filters> <destinations>` */
export function natsIndexName(source: StreamSourceConfig, hashOf: HashOf): string {
  const { external, consumer, filterSubject, subjectTransforms } = source;
  let name = source.name;
  if (external !== null) {
    name += `:${hashOf(external.api)}`;
  }
  if (consumer !== null) {
    name += `:C=${hashOf(consumer.name)}`;
  }
  if (subjectTransforms.length === 0) {
    return `${name} ${filterSubject || everything} ${everything}`;
  }
  const filters = subjectTransforms.map(({ src }) => src || everything).join(separator);
  const destinations = subjectTransforms.map(({ dest }) => dest || everything).join(separator);
  return `${name} ${filters} ${destinations}`;
}

/** Returns the first part of an index name, with which every form of the header begins. */
export function nameInHeaders(indexName: string): string {
  return indexName.slice(0, indexName.indexOf(" "));
}

/** Returns the part of an index name that names the origin stream and its API prefix. */
export function originInName(indexName: string): string {
  return nameInHeaders(indexName).split(":C=")[0] ?? "";
}

/** Whether the index name is that of a source of this stream, with any API prefix. */
export function namesStream(indexName: string, stream: string): boolean {
  const origin = nameInHeaders(indexName);
  return origin === stream || origin.slice(0, origin.lastIndexOf(":") + 1) === `${stream}:`;
}

/** For a position of an earlier release. Null for a source's `consumer`, whose filters it lacks. */
export function selectionInName(indexName: string): SourceSelection | null {
  const [name = "", filters = "", ...rest] = indexName.split(" ");
  const sources = filters.split(separator);
  const transforms = rest
    .join(" ")
    .split(separator)
    .map((dest, at) => ({ src: sources[at] ?? "", dest: dest === everything ? "" : dest }));
  return name.includes(":C=") ? null : new SourceSelection(sources, transforms);
}

/** The name of an earlier position of a source. No stream has a dot in its name. */
export function formerName(indexName: string, lastMicros: number): string {
  return `${lastMicros}.${indexName}`;
}

/** The index name in a result of `formerName`, or null for any other name. */
export function formerSourceIn(name: string): string | null {
  const dot = nameInHeaders(name).indexOf(".");
  return dot === -1 ? null : name.slice(dot + 1);
}

/** `subject` is the message's subject in the origin. `identity` may be "". */
export function sourceHeader(
  indexName: string,
  sequence: number,
  subject: string,
  identity: string,
): string {
  const [stream = "", filters = "", destinations = ""] = indexName.split(" ");
  const header = `${stream} ${sequence} ${filters} ${destinations} ${subject}`;
  return identity === "" ? header : `${header} ${identity}`;
}

/** Returns null if the header is malformed. */
export function parseSourceHeader(text: string): SourcePosition | null {
  if (text.startsWith(ackPrefix)) {
    return positionInAck(text);
  }
  const [stream = "", sequenceText = "", filters, destinations, ...more] = text.split(" ");
  const sequence = digitsOnly.test(sequenceText) ? Number(sequenceText) : 0;
  if (filters === undefined) {
    return { stream, indexName: "", sequence, identity: "" };
  }
  if (destinations === undefined || more.length > 2) {
    return null;
  }
  const [, identity = ""] = more;
  return { stream, indexName: `${stream} ${filters} ${destinations}`, sequence, identity };
}

/** Parses the oldest form of the header, which is the reply subject of the delivery. */
function positionInAck(reply: string): SourcePosition | null {
  const tokens = reply.split(".");
  const isLong = tokens.length >= longAckTokens;
  if (!isLong && tokens.length !== ackTokens) {
    return null;
  }
  const offset = isLong ? 4 : 2;
  const sequence = Number(tokens[offset + 3]);
  return {
    stream: tokens[offset] ?? "",
    indexName: "",
    sequence: Number.isSafeInteger(sequence) ? sequence : 0,
    identity: "",
  };
}

/**
 * Derives a stream's identity from its creation time, to distinguish it from a later stream with
 * the same name. Mirrors and sources store it with their position, and compare histories when it
 * changes.
 */
export function streamIdentity(createdNanos: bigint, hashOf: HashOf): string {
  return hashOf(goTime(createdNanos));
}
