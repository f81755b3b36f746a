// Defines the JSON Schemas of the gateway's bodies and events.

import { maxHistory } from "../client/bucket-config.ts";
import type { JsonObject } from "../formats/json-fields.ts";

export type SchemaName =
  | "BucketSettings"
  | "BucketStatus"
  | "Error"
  | "KvEntry"
  | "Message"
  | "Names"
  | "ObjectInfo"
  | "ObjectStoreSettings"
  | "PubAck"
  | "Revision"
  | "StreamMessage"
  | "StreamMessages";

const string = { type: "string" };
const integer = { type: "integer" };
const boolean = { type: "boolean" };
const base64 = { type: "string", contentEncoding: "base64" };
const time = { type: "string", description: "A time in RFC 3339." };
const ttl = { type: "integer", minimum: 0, description: "In nanoseconds; 0 is no limit." };
const strings = { type: "array", items: string };
const stringMap = { type: "object", additionalProperties: string };
const headers = { headers: stringMap, header: { type: "object", additionalProperties: strings } };

function object(required: JsonObject, optional: JsonObject = {}): JsonObject {
  return {
    type: "object",
    required: Object.keys(required),
    properties: { ...required, ...optional },
  };
}

export function schemaReference(name: SchemaName): JsonObject {
  return { $ref: `#/components/schemas/${name}` };
}

const objectStoreSettings: JsonObject = {
  description: { ...string, maxLength: 4096 },
  ttl,
  max_bytes: integer,
  storage: { type: "string", enum: ["file", "memory"] },
  replicas: { ...integer, minimum: 0, maximum: 5 },
  compression: boolean,
  metadata: stringMap,
};

export const bucketSettings: JsonObject = {
  ...objectStoreSettings,
  max_value_size: integer,
  history: { ...integer, minimum: 0, maximum: maxHistory, description: "0 means 1." },
};

export const schemas: Readonly<Record<SchemaName, JsonObject>> = {
  BucketSettings: { type: "object", properties: bucketSettings, additionalProperties: false },
  BucketStatus: object({
    name: string,
    values: integer,
    history: integer,
    ttl,
    backing_store: string,
    size: integer,
    compression: boolean,
  }),
  Error: object(
    {
      message: string,
      may_be_stored: { ...boolean, description: "The write may have taken effect." },
    },
    { err_code: { ...integer, description: "The error code of the JetStream API." } },
  ),
  KvEntry: object({
    bucket: string,
    key: string,
    created: time,
    revision: integer,
    delta: integer,
    operation: { type: "string", enum: ["PUT", "DEL", "PURGE"] },
    value: base64,
  }),
  Message: object({ subject: string, data: base64 }, { reply: string, ...headers }),
  Names: strings,
  ObjectInfo: object({
    name: string,
    bucket: string,
    description: string,
    nuid: string,
    size: integer,
    chunks: integer,
    digest: string,
    mtime: time,
    deleted: boolean,
    revision: integer,
    options: { type: "object" },
  }),
  ObjectStoreSettings: {
    type: "object",
    properties: objectStoreSettings,
    additionalProperties: false,
  },
  PubAck: object({ stream: string, seq: integer }, { duplicate: boolean, domain: string }),
  Revision: integer,
  StreamMessage: object(
    { subject: string, data: base64, seq: integer, time, pending: integer },
    { ...headers, deliveries: integer, ack: { ...string, description: "Set by a fetch." } },
  ),
  StreamMessages: { type: "array", items: schemaReference("StreamMessage") },
};
