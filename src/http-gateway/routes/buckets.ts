// Implements the routes that key-value buckets and object stores have in common: create, inspect,
// delete, list and watch.

import { utf8Text } from "../../base/bytes.ts";
import { accepted } from "../../base/result.ts";
import { readPagedNames } from "../../client/paged-list.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { type Bucket, layoutOf } from "../bucket-layout.ts";
import type { Call } from "../call.ts";
import { HttpFailure } from "../http-failure.ts";
import { callApi, fieldsAt } from "../jetstream-api.ts";
import type { Delivery } from "../puller.ts";
import { type Feed, resumableEvents } from "../resumable-events.ts";
import { emptyReply, jsonReply, type Reply, type Route } from "../route.ts";
import { bucketSettings } from "../schemas.ts";
import { StreamReader } from "../stream-reader.ts";

const maxListedKeys = 100_000;
const maxHeaderTextLength = 1024;

export interface BucketEntry {
  readonly name: string;
  readonly isDeleted: boolean;
  readonly json: object;
}

export interface BucketKind {
  readonly name: "Kv" | "Object";
  readonly path: string;
  readonly streamPrefix: string;
  /** The part of the stream's configuration that is specific to this kind. */
  configOf(bucket: string, settings: Fields): object;
  /** The subjects of the entries that the request selects. `stored` is from the layout. */
  filtersOf(call: Call, stored: string): readonly string[];
  /** Returns null for a message that is not a valid entry. */
  entryOf(call: Call, delivery: Delivery): BucketEntry | null;
}

export function streamOf(kind: BucketKind, call: Call): string {
  return kind.streamPrefix + call.text("bucket");
}

export function bucketOf({ streamPrefix }: BucketKind, call: Call): Bucket {
  return { streamPrefix, name: call.text("bucket") };
}

async function filtersOf(kind: BucketKind, call: Call): Promise<readonly string[]> {
  return kind.filtersOf(call, (await layoutOf(call, bucketOf(kind, call))).stored);
}

export function bucketRoutes(kind: BucketKind): readonly Route[] {
  const { name } = kind;
  const path = `${kind.path}/{bucket}`;
  const entrySchema = name === "Kv" ? "KvEntry" : "ObjectInfo";
  return [
    {
      id: `list${name}Buckets`,
      summary: "List the buckets",
      method: "GET",
      path: kind.path,
      returns: ["Names"],
      handle: (call) => listBuckets(kind, call),
    },
    {
      id: `create${name}Bucket`,
      summary: "Create a bucket",
      method: "POST",
      path,
      body: name === "Kv" ? "BucketSettings" : "ObjectStoreSettings",
      returns: ["BucketStatus"],
      handle: (call) => create(kind, call),
    },
    {
      id: `get${name}Bucket`,
      summary: "Get a bucket's status",
      method: "GET",
      path,
      returns: ["BucketStatus"],
      handle: async (call) =>
        statusReply(call, await callApi(call, `STREAM.INFO.${streamOf(kind, call)}`)),
    },
    {
      id: `delete${name}Bucket`,
      summary: "Delete a bucket and its data",
      method: "DELETE",
      path,
      returns: [],
      handle: (call) =>
        callApi(call, `STREAM.DELETE.${streamOf(kind, call)}`).then(() => emptyReply),
    },
    {
      id: `list${name}Keys`,
      summary: "List the names in a bucket",
      method: "GET",
      path: `${path}/keys`,
      query: ["filter"],
      returns: ["Names"],
      handle: (call) => listKeys(kind, call),
    },
    {
      id: `watch${name}Bucket`,
      summary: `Watch a bucket; each event update has the schema ${entrySchema}`,
      method: "GET",
      path: `${path}/watch`,
      query: ["filter", "include", "ignoreDeletes", "resumeRevision", "idleHeartbeat"],
      headers: ["Last-Event-ID"],
      returns: ["events"],
      handle: (call) => watch(kind, call),
    },
  ];
}

async function listBuckets({ streamPrefix }: BucketKind, call: Call): Promise<Reply> {
  const streams = await readPagedNames(async (offset) => {
    const page = await callApi(call, "STREAM.NAMES", { offset });
    call.reserve(page.strings("streams").join().length);
    return accepted(page);
  }, "streams");
  if (!streams.ok) {
    throw new HttpFailure(503, streams.refusal.description);
  }
  const own = streams.value.filter((name) => name.startsWith(streamPrefix));
  return jsonReply(own.map((name) => name.slice(streamPrefix.length)));
}

async function create(kind: BucketKind, call: Call): Promise<Reply> {
  const parsed = parseJsonObject(utf8Text(await call.body()) || "{}");
  if (!parsed.ok) {
    throw new HttpFailure(400, `the body is not a JSON object: ${parsed.refusal}`);
  }
  const unknown = Object.keys(parsed.value).find((key) => !Object.hasOwn(bucketSettings, key));
  if (unknown !== undefined) {
    throw new HttpFailure(400, `unknown setting ${JSON.stringify(unknown)}`);
  }
  const settings = new Fields(parsed.value);
  const config = {
    name: streamOf(kind, call),
    description: settings.string("description", ""),
    max_age: settings.number("ttl", 0),
    max_bytes: settings.integer("max_bytes", -1),
    storage: settings.string("storage", "file"),
    num_replicas: settings.integer("replicas", 1),
    compression: settings.boolean("compression", false) ? "s2" : "none",
    metadata: settings.object("metadata"),
    ...kind.configOf(call.text("bucket"), settings),
  };
  if (settings.problem !== null) {
    throw new HttpFailure(400, settings.problem);
  }
  return statusReply(call, await callApi(call, `STREAM.CREATE.${config.name}`, config));
}

function statusReply(call: Call, info: Fields): Reply {
  const [config, state] = [fieldsAt(info, "config"), fieldsAt(info, "state")];
  return jsonReply({
    name: call.text("bucket"),
    values: state.number("messages", 0),
    history: config.number("max_msgs_per_subject", 1),
    ttl: config.number("max_age", 0),
    backing_store: "JetStream",
    size: state.number("bytes", 0),
    compression: config.string("compression", "none") !== "none",
  });
}

/** Yields the latest message of each entry, without the values of keys. */
export async function* latestEntries(kind: BucketKind, call: Call): AsyncGenerator<Delivery> {
  yield* StreamReader.readAll(call, {
    stream: streamOf(kind, call),
    filters: await filtersOf(kind, call),
    start: "last_per_subject",
    isHeadersOnly: kind.name === "Kv",
  });
}

async function listKeys(kind: BucketKind, call: Call): Promise<Reply> {
  const names = new Set<string>();
  for await (const delivery of latestEntries(kind, call)) {
    const entry = kind.entryOf(call, delivery);
    if (entry?.isDeleted) {
      names.delete(entry.name);
    } else if (entry !== null) {
      call.reserve(entry.name.length);
      names.add(entry.name);
    }
    if (names.size > maxListedKeys) {
      throw new HttpFailure(413, `more than ${maxListedKeys} keys: use a filter or a watch`);
    }
  }
  return jsonReply([...names]);
}

const watchStarts: Readonly<Record<string, Feed["start"]>> = { allHistory: 1, updatesOnly: "new" };

async function watch(kind: BucketKind, call: Call): Promise<Reply> {
  return resumableEvents(call, {
    stream: streamOf(kind, call),
    filters: await filtersOf(kind, call),
    start: call.number("resumeRevision") || watchStarts[call.text("include")] || "last_per_subject",
    event: "update",
    skipsExcluded: call.filters.some((filter) => filter !== ">"),
    reportsGap:
      !call.flag("ignoreDeletes") &&
      (call.text("Last-Event-ID") !== "" || Boolean(call.number("resumeRevision"))),
    dataOf: (delivery) => {
      const entry = kind.entryOf(call, delivery);
      return entry === null || (entry.isDeleted && call.flag("ignoreDeletes")) ? null : entry.json;
    },
  });
}

/** Percent-encodes stored text for a response header. Times and digests remain unchanged. */
export function headerText(text: string): string {
  return encodeURI(text.slice(0, maxHeaderTextLength).toWellFormed());
}
