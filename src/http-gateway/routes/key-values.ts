// Implements the routes of key-value buckets. A key's ETag is its revision.

import type { JsonObject } from "../../formats/json-fields.ts";
import { headerValue } from "../../protocol/headers.ts";
import { isValidLiteral } from "../../subjects/subject.ts";
import type { Call } from "../call.ts";
import { noBytes } from "../caller-connection.ts";
import { asFailure, HttpFailure, hasStatus } from "../http-failure.ts";
import {
  callApi,
  expectedRevisionHeader,
  getMessage,
  type StoredMessage,
  store,
} from "../jetstream-api.ts";
import { messageHeaders } from "../messages.ts";
import { bytesReply, emptyReply, jsonReply, type Reply, type Route } from "../route.ts";
import { type BucketKind, bucketRoutes, headerText, latestEntries, streamOf } from "./buckets.ts";

const maxHistory = 64;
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
      subjects: [`$KV.${bucket}.>`],
      max_msgs_per_subject: history,
      max_msg_size: settings.integer("max_value_size", -1),
      deny_delete: true,
    };
  },
  filterOf: (call) => subjectOf(call, call.text("filter") || ">"),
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
      headers: ["If-None-Match"],
      returns: ["bytes", "KvEntry"],
      handle: get,
    },
    {
      ...writing,
      id: `createKey${suffix}`,
      summary: "Create a key unless it exists",
      method: "POST",
      headers: ["Idempotency-Key"],
      handle: create,
    },
    {
      ...writing,
      id: `putKey${suffix}`,
      summary: "Put a key, or compare and set it",
      method: "PUT",
      query: ["previousRevision"],
      headers: ["If-Match", "If-None-Match", "Idempotency-Key"],
      handle: withPreconditions(put),
    },
    {
      id: `deleteKey${suffix}`,
      summary: "Delete or purge a key",
      method: "DELETE",
      path,
      query: ["purge", "previousRevision"],
      headers: ["If-Match"],
      returns: [],
      handle: withPreconditions(remove),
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

function subjectOf(call: Call, key = call.text("key")): string {
  return `$KV.${call.text("bucket")}.${key}`;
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
    key: message.subject.slice(subjectOf(call, "").length),
    created: message.time,
    revision: message.sequence,
    delta,
    operation: operationOf(message),
    value: message.payload.toBase64(),
  };
}

async function get(call: Call): Promise<Reply> {
  const subject = subjectOf(call);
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
    "x-nats-kv-bucket": call.text("bucket"),
    "x-nats-kv-name": call.text("bucket"),
    "x-nats-kv-revision": `${message.sequence}`,
    "x-nats-kv-created": headerText(message.time),
    "x-nats-kv-delta": "0",
    "x-nats-kv-operation": "PUT",
  };
  const known = call.text("If-None-Match");
  if (known === "*" || known.includes(headers.etag)) {
    return { status: 304, body: null, headers };
  }
  return call.wantsJson
    ? jsonReply(entryJson(call, message, 0), headers)
    : bytesReply(message.payload, headers);
}

/** HTTP has its own status for a conflict with a conditional header. */
function withPreconditions(handle: Route["handle"]): Route["handle"] {
  return async (call) => {
    const given = (["If-Match", "If-None-Match", "previousRevision"] as const).filter(
      (name) => call.text(name) !== "",
    );
    if (given.length > 1) {
      throw new HttpFailure(400, `${given.join(" and ")} cannot be combined`);
    }
    try {
      return await handle(call);
    } catch (error) {
      if (hasStatus(error, 409) && given[0]?.startsWith("If-")) {
        throw error.withStatus(412);
      }
      throw error;
    }
  };
}

function expectedRevision(call: Call): number | null {
  const tag = call.text("If-Match");
  return tag === "" ? call.number("previousRevision") : Number(tag.slice(1, -1));
}

async function write(
  call: Call,
  payload: Uint8Array,
  expected: number | null,
  own: Readonly<Record<string, string>> = {},
): Promise<Reply> {
  const id = call.text("Idempotency-Key");
  const headers = messageHeaders(call, {
    ...own,
    ...(expected !== null && { [expectedRevisionHeader]: `${expected}` }),
    // A stream deduplicates across subjects, so the bare ID would discard a write to another key.
    ...(id !== "" && { "Nats-Msg-Id": `${call.text("key")}:${id}` }),
  });
  const { seq } = await store(call, streamOf(kind, call), {
    subject: subjectOf(call),
    headers,
    payload,
  });
  return jsonReply(seq, { etag: `"${seq}"`, "x-nats-kv-sequence": `${seq}` });
}

async function put(call: Call): Promise<Reply> {
  const absent = call.text("If-None-Match");
  if (absent !== "" && absent !== "*") {
    throw new HttpFailure(400, "If-None-Match must be * in a put");
  }
  return absent === "*" ? create(call) : write(call, await call.body(), expectedRevision(call));
}

async function create(call: Call): Promise<Reply> {
  const payload = await call.body();
  try {
    return await write(call, payload, 0);
  } catch (error) {
    if (!hasStatus(error, 409)) {
      throw error;
    }
    // A deleted key still has a revision, that of its marker.
    const last = await getMessage(call, streamOf(kind, call), {
      last_by_subj: subjectOf(call),
    }).catch(asFailure);
    if (last instanceof HttpFailure) {
      throw last.status === 403 ? error : last;
    }
    if (last !== null && operationOf(last) === "PUT") {
      throw error;
    }
    return write(call, payload, last?.sequence ?? 0);
  }
}

async function remove(call: Call): Promise<Reply> {
  const marker = call.flag("purge")
    ? { "KV-Operation": "PURGE", "Nats-Rollup": "sub" }
    : { "KV-Operation": "DEL" };
  await write(call, noBytes, expectedRevision(call), marker);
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
