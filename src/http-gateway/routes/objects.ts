// Implements the routes of object stores.

import { objectStoreConfig } from "../../client/bucket-config.ts";
import { httpDate } from "../../formats/http-date.ts";
import { Fields } from "../../formats/json-fields.ts";
import type { Call } from "../call.ts";
import { HttpFailure } from "../http-failure.ts";
import { fieldsAt } from "../jetstream-api.ts";
import { contentHeaders, headersToStore } from "../media-types.ts";
import { parameters } from "../parameters.ts";
import { isNotModified, requestedRange, type Version } from "../preconditions.ts";
import { emptyReply, jsonReply, type Reply, type Route } from "../route.ts";
import { type ObjectInfo, objectInfoOf, StoredObject, versionOf } from "../stored-object.ts";
import { downloadBody } from "../streamed-replies.ts";
import { type BucketKind, bucketRoutes, headerText } from "./buckets.ts";

const kind: BucketKind = {
  name: "Object",
  path: "/objm/buckets",
  streamPrefix: "OBJ_",
  configOf: (bucket, settings) => {
    if (settings.has("history") || settings.has("max_value_size")) {
      throw new HttpFailure(400, "an object store has no history or max_value_size");
    }
    return objectStoreConfig(bucket);
  },
  filtersOf: (call, stored) => {
    if (!["", ">"].includes(call.text("filter"))) {
      throw new HttpFailure(400, "object names cannot be filtered");
    }
    return [`$O.${stored}.M.>`];
  },
  entryOf: (call, delivery) => {
    const json = objectInfoOf(call.text("bucket"), delivery);
    return json.name === "" ? null : { name: json.name, isDeleted: json.deleted, json };
  },
};

const conditions = ["If-Match", "If-None-Match", "If-Unmodified-Since"] as const;

function routesAt(
  path: string,
  suffix: string,
  putResult: "Revision" | "ObjectInfo",
): readonly Route[] {
  const put = async (call: Call): Promise<Reply> => {
    const info = await new StoredObject(call).write(headersToStore(call.request.headers));
    return jsonReply(putResult === "Revision" ? info.revision : info, {
      etag: versionOf(info).etag,
    });
  };
  return [
    {
      id: `getObject${suffix}`,
      summary: "Download an object",
      method: "GET",
      path,
      query: ["metaOnly"],
      headers: [...conditions, "If-Modified-Since", "Range", "If-Range"],
      returns: ["file", "ObjectInfo"],
      handle: get,
    },
    {
      id: `putObject${suffix}`,
      summary: "Upload an object",
      method: "PUT",
      path,
      query: ["previousRevision"],
      headers: conditions,
      body: "file",
      status: 201,
      returns: [putResult],
      handle: put,
    },
    {
      id: `deleteObject${suffix}`,
      summary: "Delete an object",
      method: "DELETE",
      path,
      headers: conditions,
      returns: [],
      handle: (call) => new StoredObject(call).delete().then(() => emptyReply),
    },
  ];
}

export const objectRoutes: readonly Route[] = [
  ...routesAt("/obj/{bucket}/{name}", "", "Revision"),
  ...routesAt("/objm/buckets/{bucket}/keys/{name}", "InBucket", "ObjectInfo"),
  ...bucketRoutes(kind),
];

async function get(call: Call): Promise<Reply> {
  let object = new StoredObject(call);
  let info = await object.info();
  const link = linkOf(info);
  const linkHeaders = link && {
    "x-nats-obj-link-bucket": headerText(link.bucket),
    "x-nats-obj-link-name": headerText(link.name),
  };
  if (call.flag("metaOnly")) {
    const headers = { ...headersOf(info, versionOf(info)), ...linkHeaders };
    return isNotModified(call, versionOf(info))
      ? { status: 304, body: null, headers }
      : jsonReply(info, headers);
  }
  if (link !== null && parameters.bucket.accepts(link.bucket) && link.name !== "") {
    object = new StoredObject(call, link.bucket, link.name);
    info = await object.info();
  }
  if (linkOf(info) !== null) {
    throw new HttpFailure(400, "the object is a link to a bucket or to another link");
  }
  const version = versionOf(info);
  const reply = await download(call, object, info, version);
  return { ...reply, headers: { ...headersOf(info, version), ...linkHeaders, ...reply.headers } };
}

async function download(
  call: Call,
  object: StoredObject,
  info: ObjectInfo,
  version: Version,
): Promise<Reply> {
  const { size } = info;
  if (isNotModified(call, version)) {
    return { status: 304, body: null };
  }
  const range = requestedRange(call, version, size);
  const { start, end } = range ?? { start: 0, end: size };
  const readBody = async (): Promise<Reply["body"]> =>
    end - start === size
      ? ((await object.readSmall(info)) ?? downloadBody(call, object.read(info)))
      : downloadBody(call, object.readRange(info, { start, end }));
  return {
    status: range === null ? 200 : 206,
    body: call.request.method === "HEAD" ? null : await readBody(),
    headers: {
      ...contentHeaders(info.headers),
      "accept-ranges": "bytes",
      "content-length": `${end - start}`,
      ...(range !== null && { "content-range": `bytes ${start}-${end - 1}/${size}` }),
    },
  };
}

function linkOf({ options }: ObjectInfo): { bucket: string; name: string } | null {
  const link = fieldsAt(new Fields(options), "link");
  const bucket = link.string("bucket", "");
  return bucket === "" ? null : { bucket, name: link.string("name", "") };
}

function headersOf(
  info: ObjectInfo,
  { etag, modifiedSeconds = null }: Version,
): Record<string, string> {
  return {
    "x-nats-obj-name": headerText(info.name),
    "x-nats-obj-bucket": headerText(info.bucket),
    "x-nats-obj-nuid": headerText(info.nuid),
    "x-nats-obj-size": `${info.size}`,
    "x-nats-obj-chunks": `${info.chunks}`,
    "x-nats-obj-digest": headerText(info.digest),
    "x-nats-obj-description": headerText(info.description),
    "x-nats-obj-revision": `${info.revision}`,
    "x-nats-obj-mod-time": headerText(info.mtime),
    ...(modifiedSeconds !== null && { "last-modified": httpDate(modifiedSeconds) }),
    etag,
  };
}
