// Implements the routes of key-value buckets. A key's ETag is its revision.

import { keyValueConfig, maxHistory } from "../../client/bucket-config.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import { headerValue } from "../../protocol/headers.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import { type Layout, layoutOf, withLayout } from "../bucket-layout.ts";
import type { Call } from "../call.ts";
import { noBytes } from "../caller-connection.ts";
import { asFailure, HttpFailure, hasStatus } from "../http-failure.ts";
import {
  callApi,
  expectedRevisionHeader,
  getFromLeader,
  getMessage,
  type StoredMessage,
  store,
} from "../jetstream-api.ts";
import { messageHeaders } from "../messages.ts";
import { checkWrite, isNotModified, tagsIn } from "../preconditions.ts";
import { bytesReply, emptyReply, jsonReply, type Reply, type Route } from "../route.ts";
import {
  type BucketKind,
  bucketOf,
  bucketRoutes,
  headerText,
  latestEntries,
  streamOf,
} from "./buckets.ts";

/** Attempts of a write whose condition remains true while other writers change the key. */
const maxWriteAttempts = 64;
const impossibleRevision = 999_999_999_999_999;
const keyNotFound = new HttpFailure(404, "key not found");

const kind: BucketKind = {
  name: "Kv",
  path: "/kvm/buckets",
  streamPrefix: "KV_",
  configOf: (bucket, settings) => {
    const history = settings.integer("history", 0) || 1;
    if (history < 1 || history > maxHistory) {
      throw new HttpFailure(400, `history must be from 1 to ${maxHistory}`);
    }
    return {
      ...keyValueConfig(bucket),
      max_msgs_per_subject: history,
      max_msg_size: settings.integer("max_value_size", -1),
    };
  },
  filtersOf: ({ filters }, stored) =>
    (filters.length > 0 ? filters : [">"]).map((filter) => `$KV.${stored}.${filter}`),
  entryOf: (call, delivery) => {
    const json = entryJson(call, delivery, delivery.pending);
    return { name: json.key, isDeleted: json.operation !== "PUT", json };
  },
};

function keyRoutes(path: string, suffix: string): readonly Route[] {
  const writing = { path, body: "bytes", status: 201, returns: ["Revision"] } as const;
  return [
    {
      id: `getKey${suffix}`,
      summary: "Get a key",
      method: "GET",
      path,
      query: ["revision"],
      headers: ["If-Match", "If-None-Match"],
      returns: ["bytes", "KvEntry"],
      handle: (call) => withLayout(call, bucketOf(kind, call), (layout) => get(call, layout)),
    },
    {
      ...writing,
      id: `createKey${suffix}`,
      summary: "Create a key unless it exists",
      method: "POST",
      headers: ["Idempotency-Key"],
      handle: post,
    },
    {
      ...writing,
      id: `putKey${suffix}`,
      summary: "Put a key, or compare and set it",
      method: "PUT",
      query: ["previousRevision"],
      headers: ["If-Match", "If-None-Match", "Idempotency-Key"],
      handle: async (call) => writeIfAllowed(call, await call.body()),
    },
    {
      id: `deleteKey${suffix}`,
      summary: "Delete or purge a key",
      method: "DELETE",
      path,
      query: ["purge", "previousRevision"],
      headers: ["If-Match", "If-None-Match"],
      returns: [],
      handle: remove,
    },
  ];
}

export const keyValueRoutes: readonly Route[] = [
  ...keyRoutes("/kv/{bucket}/{key}", ""),
  ...keyRoutes("/kvm/buckets/{bucket}/keys/{key}", "InBucket"),
  ...bucketRoutes(kind),
  {
    id: "purgeDeletedKeys",
    summary: "Remove the history and the markers of deleted keys",
    method: "DELETE",
    path: "/kvm/buckets/{bucket}/purge",
    returns: [],
    handle: purgeDeleted,
  },
];

function subjectIn(bucket: string, call: Call): string {
  return `$KV.${bucket}.${call.text("key")}`;
}

function operationOf({ header }: StoredMessage): "PUT" | "DEL" | "PURGE" {
  const operation = headerValue(header, "KV-Operation");
  if (operation === "DEL" || operation === "PURGE") {
    return operation;
  }
  const marker = headerValue(header, "Nats-Marker-Reason");
  if (marker === null) {
    return "PUT";
  }
  return marker === "Remove" ? "DEL" : "PURGE";
}

function entryJson(
  call: Call,
  message: StoredMessage,
  delta: number,
): JsonObject & { key: string; operation: string } {
  return {
    bucket: call.text("bucket"),
    key: message.subject.slice(message.subject.indexOf(".", "$KV.".length) + 1),
    created: message.time,
    revision: message.sequence,
    delta,
    operation: operationOf(message),
    value: message.payload.toBase64(),
  };
}

async function get(call: Call, { stored }: Layout): Promise<Reply> {
  const subject = subjectIn(stored, call);
  const seq = call.number("revision");
  const message = await getMessage(
    call,
    streamOf(kind, call),
    seq ? { seq } : { last_by_subj: subject },
  );
  if (message?.subject !== subject || operationOf(message) !== "PUT") {
    throw keyNotFound;
  }
  const headers = {
    etag: `"${message.sequence}"`,
    "x-nats-kv-bucket": headerText(call.text("bucket")),
    "x-nats-kv-name": headerText(call.text("bucket")),
    "x-nats-kv-revision": `${message.sequence}`,
    "x-nats-kv-created": headerText(message.time),
    "x-nats-kv-delta": "0",
    "x-nats-kv-operation": "PUT",
  };
  if (isNotModified(call, headers)) {
    return { status: 304, body: null, headers };
  }
  return call.wantsJson
    ? jsonReply(entryJson(call, message, 0), headers)
    : bytesReply(message.payload, headers);
}

interface Write {
  readonly call: Call;
  readonly layout: Layout;
  readonly payload: Uint8Array;
  readonly marker?: Readonly<Record<string, string>>;
}

async function write(
  { call, layout, payload, marker }: Write,
  expected: number | null,
): Promise<Reply> {
  const id = call.text("Idempotency-Key");
  const headers = messageHeaders(call, {
    ...marker,
    ...(expected !== null && { [expectedRevisionHeader]: `${expected}` }),
    // A stream deduplicates across subjects, so the bare ID would discard a write to another key.
    ...(id !== "" && { "Nats-Msg-Id": `${call.text("key")}:${id}` }),
  });
  const subject = layout.originApi + subjectIn(layout.origin, call);
  const { seq } = await store(call, streamOf(kind, call), { subject, headers, payload });
  return jsonReply(seq, { etag: `"${seq}"`, "x-nats-kv-sequence": `${seq}` });
}

function writeIfAllowed(
  call: Call,
  payload: Uint8Array,
  marker: Write["marker"] = {},
): Promise<Reply> {
  const revision = call.number("previousRevision");
  const isConditional = call.text("If-Match") !== "" || call.text("If-None-Match") !== "";
  if (isConditional && revision !== null) {
    throw new HttpFailure(
      400,
      "previousRevision cannot be combined with If-Match or If-None-Match",
    );
  }
  return withLayout(call, bucketOf(kind, call), (layout) => {
    const change = { call, layout, payload, marker };
    // HTTP has its own status for a conflict with a conditional header.
    return isConditional
      ? writeByHeaders(change).catch((error: unknown) =>
          Promise.reject(hasStatus(error, 409) ? error.withStatus(412) : error),
        )
      : write(change, revision);
  });
}

/** One revision and "create" need no permission to read. Other conditions read the key first. */
async function writeByHeaders(change: Write): Promise<Reply> {
  const { call } = change;
  const [wanted, unwanted] = [call.text("If-Match"), call.text("If-None-Match")];
  const revision = /^"(0|[1-9]\d{0,14})"$/.exec(tagsIn(wanted).join())?.[1];
  if (revision !== undefined && unwanted === "") {
    return write(change, Number(revision));
  }
  if (wanted === "" && unwanted === "*") {
    return create(change);
  }
  const layout = await layoutOf(call, bucketOf(kind, call));
  for (let attempt = 0; attempt < maxWriteAttempts; attempt++) {
    const last = await latestForCondition(call, layout);
    try {
      checkWrite(call, last && operationOf(last) === "PUT" ? { etag: `"${last.sequence}"` } : null);
    } catch (error) {
      return acknowledgeIfDuplicate({ ...change, layout }, error);
    }
    try {
      return await write({ ...change, layout }, last?.sequence ?? 0);
    } catch (error) {
      if (!hasStatus(error, 409)) {
        throw error;
      }
    }
  }
  throw new HttpFailure(503, "the key changes too often to evaluate the condition");
}

/**
 * A retry's condition fails if the first attempt was stored. A stream detects a duplicate before it
 * checks the revision, so a write that cannot be stored returns the first attempt's result.
 */
function acknowledgeIfDuplicate(change: Write, unmet: unknown): Promise<Reply> {
  if (change.call.text("Idempotency-Key") === "") {
    throw unmet;
  }
  return write(change, impossibleRevision).catch((error: unknown) =>
    Promise.reject(hasStatus(error, 409) ? unmet : error),
  );
}

/** Prefers the leader of the origin, because a replica or mirror may have an older revision. */
function latestForCondition(
  call: Call,
  { stored, origin, originApi }: Layout,
): Promise<StoredMessage | null> {
  const nearest = (): Promise<StoredMessage | null> =>
    getMessage(call, streamOf(kind, call), { last_by_subj: subjectIn(stored, call) });
  return originApi === ""
    ? getFromLeader(call, kind.streamPrefix + origin, {
        last_by_subj: subjectIn(origin, call),
      }).catch((error: unknown) => (hasStatus(error, 403) ? nearest() : Promise.reject(error)))
    : nearest();
}

async function post(call: Call): Promise<Reply> {
  const payload = await call.body();
  return withLayout(call, bucketOf(kind, call), (layout) => create({ call, layout, payload }));
}

async function create(change: Write): Promise<Reply> {
  const { call, layout } = change;
  try {
    return await write(change, 0);
  } catch (error) {
    if (!hasStatus(error, 409)) {
      throw error;
    }
    // A deleted key still has a revision, that of its marker.
    const last = await getMessage(call, streamOf(kind, call), {
      last_by_subj: subjectIn(layout.stored, call),
    }).catch(asFailure);
    if (last instanceof HttpFailure) {
      throw last.status === 403 ? error : last;
    }
    if (last !== null && operationOf(last) === "PUT") {
      throw error;
    }
    return write(change, last?.sequence ?? 0);
  }
}

async function remove(call: Call): Promise<Reply> {
  const marker = call.flag("purge")
    ? { "KV-Operation": "PURGE", "Nats-Rollup": "sub" }
    : { "KV-Operation": "DEL" };
  await writeIfAllowed(call, noBytes, marker);
  return emptyReply;
}

async function purgeDeleted(call: Call): Promise<Reply> {
  for await (const message of latestEntries(kind, call)) {
    if (operationOf(message) !== "PUT" && isValidLiteral(message.subject)) {
      // The sequence spares a value that was put after the marker.
      const request = { filter: message.subject, seq: message.sequence + 1 };
      await callApi(call, `STREAM.PURGE.${streamOf(kind, call)}`, request);
    }
  }
  return emptyReply;
}
