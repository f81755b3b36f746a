// Finds how far a stream has read each of its sources. Midge takes these positions over. A server
// that cannot be given them continues after the newest message of each source that the stream still
// has, so the messages that it would store again are counted.

import { fieldsIn } from "../client/account-survey.ts";
import { protocolWord } from "../client/client-connection.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { headerValue } from "../protocol/headers.ts";
import type { Sides } from "./copy-check.ts";
import type { Side, StreamInfo } from "./side.ts";
import { closedMarkerOf, isRestoredWhole, sourcesOf } from "./stream-configs.ts";
import { type Message, readMessage, readMessages } from "./stream-reader.ts";
import { sourceHeader } from "./stream-restore.ts";

const timeoutMillis = 2000;
/**
 * The search for headers reads this many of the newest sequences first, and then ever longer ranges
 * before them.
 */
const firstSearchSpan = 32;

/** By source key: the sequence of the stream's newest message from that source. */
export type NewestSourced = Map<string, number>;

/**
 * Identifies a source's configuration or status by the fields that `Nats-Stream-Source` has for it.
 */
export function sourceKey({ deps }: Side, source: JsonObject): string {
  const api = source["external"] ? `:${deps.hashOf(apiOf(source))}` : "";
  const destinations = transformsOf(source).map(({ dest }) => dest || ">");
  return `${source["name"]}${api} ${filtersOf(source).join("\f")} ${destinations.join("\f") || ">"}`;
}

function apiOf(source: JsonObject): string {
  return fieldsIn(new Fields(source), "external").string("api", "");
}

function transformsOf(source: JsonObject): readonly JsonObject[] {
  return new Fields(source).array("subject_transforms").filter(isJsonObject);
}

function filtersOf(source: JsonObject): readonly string[] {
  const filters = transformsOf(source).map(({ src }) => src);
  return (filters.length > 0 ? filters : [source["filter_subject"]]).map((filter) =>
    String(filter || ">"),
  );
}

/** Includes the sources that closing has removed. */
export function sourceStatuses({ reply, config }: StreamInfo): readonly JsonObject[] {
  return [
    ...reply.array("sources").filter(isJsonObject),
    ...(closedMarkerOf(config)?.removedSources ?? []),
  ];
}

function reportsPositions(origin: Side): boolean {
  return origin.isAtLeast(15);
}

export function keepsPositions({ origin, target }: Sides): boolean {
  return reportsPositions(origin) && target.keepsState;
}

/**
 * The positions for a copy's metadata. The target reads later ones from the headers of the messages
 * after `up_to`.
 */
export function positionsOf(
  origin: Side,
  stream: StreamInfo,
  sources: readonly JsonObject[],
): JsonObject {
  const reported = new Map(
    sourceStatuses(stream).map((status) => [sourceKey(origin, status), status["seq"]]),
  );
  const positions = sources.map((source) => ({
    source,
    seq: reported.get(sourceKey(origin, source)) ?? 0,
  }));
  const marker = closedMarkerOf(stream.config);
  const upTo = marker?.removedSources.length ? marker.sourcedUpTo : stream.last;
  // A new leader reports no position until it has recovered them.
  return { up_to: positions.every(({ seq }) => seq) ? upTo : 0, positions };
}

/**
 * The retention policy of a stream in another account or domain. Null for a local stream, or if its
 * info is not exported.
 */
export async function externalRetention(origin: Side, input: JsonObject): Promise<string | null> {
  if (!protocolWord.test(apiOf(input))) {
    return null;
  }
  const subject = `${apiOf(input)}.STREAM.INFO.${input["name"]}`.replaceAll("..", ".");
  const reply = await origin.send({ subject, payload: new Uint8Array(0), timeoutMillis });
  return (reply.ok && fieldsIn(new Fields(reply.value), "config").string("retention", "")) || null;
}

/**
 * The keys of the external sources that are known to keep their messages when they are read, so
 * that both sides can read them.
 */
export async function harmlessSources(
  origin: Side,
  config: JsonObject,
): Promise<ReadonlySet<string>> {
  const keys = new Set<string>();
  // A stream that is copied in one piece must stop growing.
  for (const source of isRestoredWhole(config) ? [] : sourcesOf(config)) {
    if ((await externalRetention(origin, source)) === "limits") {
      keys.add(sourceKey(origin, source));
    }
  }
  return keys;
}

/**
 * An upper bound for the messages that the stream would store again without its positions. `newest`
 * shortens a later count.
 */
export async function countRereads(
  origin: Side,
  name: string,
  newest: NewestSourced,
): Promise<number> {
  const doubtful = new Map<string, { readonly status: JsonObject; readonly position: number }>();
  const countOf = async (key: string, status: JsonObject, position: number): Promise<number> => {
    const sequence = newest.get(key);
    const message = sequence === undefined ? null : await readMessage(origin, name, sequence);
    return await countBetween(origin, status, message ? headerOf(message).sequence : 0, position);
  };
  for (const status of sourceStatuses(await origin.stream(name))) {
    const key = sourceKey(origin, status);
    const position = await positionIn(origin, status);
    if ((await countOf(key, status, position)) > 0) {
      doubtful.set(key, { status, position });
    }
  }
  await findNewest(origin, await origin.stream(name), new Set(doubtful.keys()), newest);
  let count = 0;
  for (const [key, { status, position }] of doubtful) {
    count += await countOf(key, status, position);
  }
  return count;
}

/**
 * Before 2.15, nats-server reports only the lag. Its position in an external source is then
 * unknown, and counts as 0.
 */
async function positionIn(origin: Side, status: JsonObject): Promise<number> {
  const fields = new Fields(status);
  if (reportsPositions(origin) || status["external"]) {
    return fields.number("seq", 0);
  }
  return (await origin.stream(String(status["name"]))).last - fields.number("lag", 0);
}

/** An upper bound for the source's messages after the sequence `after`, up to `position`. */
async function countBetween(
  origin: Side,
  source: JsonObject,
  after: number,
  position: number,
): Promise<number> {
  if (source["external"] || position <= after) {
    return Math.max(0, position - after);
  }
  let first = position + 1;
  for (const filter of filtersOf(source)) {
    const message = await origin.nextMessage(String(source["name"]), after + 1, filter);
    first = Math.min(first, message.number("seq", first));
  }
  return position + 1 - first;
}

async function findNewest(
  origin: Side,
  stream: StreamInfo,
  keys: ReadonlySet<string>,
  newest: NewestSourced,
): Promise<void> {
  let missing = keys;
  let to = stream.last;
  for (let span = firstSearchSpan; missing.size > 0 && to >= Math.max(1, stream.first); span *= 4) {
    const found = new Set<string>();
    for await (const page of readMessages(origin, stream, to - span + 1, to)) {
      for (const message of page) {
        const { key } = headerOf(message);
        if (missing.has(key)) {
          found.add(key);
          newest.set(key, message.sequence);
        }
      }
    }
    missing = missing.difference(found);
    to -= span;
  }
}

function headerOf({ headers }: Message): { readonly key: string; readonly sequence: number } {
  const text = headers.length === 0 ? null : headerValue(headers, sourceHeader);
  const [stream, sequence, filters, destinations] = (text ?? "").split(" ");
  return { key: `${stream} ${filters} ${destinations}`, sequence: Number(sequence) || 0 };
}
