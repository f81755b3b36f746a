// Decodes the tiered_storage block. Its error messages never quote a URL or a credential, since
// either may contain a secret.

import { trim } from "../../base/trim.ts";
import {
  defaultTieredStorageOptions,
  type TieredStorageOptions,
} from "../options/tiered-storage-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, field, readEntries } from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import {
  booleanOf,
  choiceOf,
  entriesOf,
  exactDurationOf,
  sizeOf,
  stringOf,
  stringOrNull,
} from "./expect.ts";
import { wrongValue } from "./wrong-value.ts";

interface Reading extends TieredStorageOptions {
  readonly accessKeyId: string | null;
  readonly secretAccessKey: string | null;
  readonly sessionToken: string | null;
}

const bucketUrl = /^s3:\/\/([A-Za-z0-9][A-Za-z0-9._-]+)(\/[^?#]*)?$/;
const endpointUrl = /^https?:\/\/(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::([0-9]{1,5}))?\/?$/;
const regionName = /^[A-Za-z0-9_-]+$/;
const encryptions = ["AES256", "aws:kms", "aws:kms:dsse"] as const;
const highestPort = 65_535;
const minUploadDelayMillis = 100;
const maxUploadDelayMillis = 7 * 24 * 3600 * 1000;

const keys: BlockKeys<Reading> = {
  url: (reading, node) => {
    const [, bucket, path = ""] = bucketUrl.exec(stringOf(node)) ?? [];
    const prefix = trim(path, "/");
    // HTTP clients remove the segments "." and ".." from a path, and some object stores reject
    // empty ones.
    const isClean = prefix === "" || prefix.split("/").every((part) => !/^\.{0,2}$/.test(part));
    if (bucket === undefined || !isClean) {
      throw new WrongType(node, `${node.key} must have the form "s3://bucket/prefix"`);
    }
    reading.bucket = bucket;
    reading.prefix = prefix === "" ? "" : `${prefix}/`;
  },
  endpoint: field("endpoint", endpointOf),
  region: field("region", (node) => {
    const region = stringOf(node);
    if (!regionName.test(region)) {
      throw new WrongType(node, wrongValue(node, "a region like eu-west-1"));
    }
    return region;
  }),
  addressing: field("addressing", (node) => choiceOf(node, ["path", "virtual_host"] as const)),
  ca_file: field("authorityFile", stringOrNull),
  access_key_id: field("accessKeyId", stringOrNull),
  secret_access_key: field("secretAccessKey", stringOrNull),
  session_token: field("sessionToken", stringOrNull),
  role_arn: field("roleArn", stringOrNull),
  web_identity_token_file: field("webIdentityTokenFile", stringOrNull),
  sts_endpoint: field("stsEndpoint", endpointOf),
  instance_profile: field("usesInstanceProfile", booleanOf),
  instance_metadata_endpoint: field("instanceMetadataEndpoint", endpointOf),
  server_side_encryption: field("serverSideEncryption", (node) => {
    const name = stringOf(node).toLowerCase();
    const found = encryptions.find((one) => one.toLowerCase() === name);
    if (found === undefined) {
      throw new WrongType(node, wrongValue(node, '"AES256", "aws:kms" or "aws:kms:dsse"'));
    }
    return found;
  }),
  kms_key_id: field("kmsKeyId", (node) => {
    const id = stringOrNull(node);
    if (id !== null && !/^[!-~]+$/.test(id)) {
      throw new WrongType(node, wrongValue(node, "the ID, alias or ARN of a KMS key"));
    }
    return id;
  }),
  cache_size: field("cacheBytes", (node) => {
    const size = sizeOf(node);
    if (size <= 0) {
      throw new WrongType(node, wrongValue(node, "a positive size like 1GB"));
    }
    return size;
  }),
  max_upload_delay: field("maxUploadDelayMillis", (node) => {
    const millis = exactDurationOf(node);
    if (millis < minUploadDelayMillis || millis > maxUploadDelayMillis) {
      throw new WrongType(node, wrongValue(node, 'a duration from "100ms" to "168h"'));
    }
    return millis;
  }),
  deletion_delay: field("deletionDelayMillis", (node) => {
    const millis = exactDurationOf(node);
    if (millis < 0) {
      throw new WrongType(node, wrongValue(node, 'a duration like "48h", or "0s"'));
    }
    return millis;
  }),
  max_remote_bytes: field("maxRemoteBytes", (node) => {
    const size = sizeOf(node);
    return size < 0 ? null : size;
  }),
};

export function decodeTieredStorage(
  node: ConfigNode,
  diagnostics: Diagnostics,
): TieredStorageOptions {
  const empty = {
    ...defaultTieredStorageOptions,
    accessKeyId: null,
    secretAccessKey: null,
    sessionToken: null,
  };
  const reading = readEntries(entriesOf(node), keys, empty, diagnostics);
  const problem = problemOf(reading);
  if (problem !== null) {
    diagnostics.error(node, `${node.key} ${problem}`);
  }
  const { accessKeyId, secretAccessKey, sessionToken, ...options } = reading;
  return accessKeyId === null || secretAccessKey === null
    ? options
    : { ...options, keys: { accessKeyId, secretAccessKey, sessionToken } };
}

function problemOf(reading: Reading): string | null {
  if (reading.bucket === "") {
    return 'needs a "url" like "s3://bucket/prefix"';
  }
  if (reading.kmsKeyId !== null && reading.serverSideEncryption?.startsWith("aws:kms") !== true) {
    return 'sets "kms_key_id" without server_side_encryption: "aws:kms"';
  }
  return credentialsProblemOf(reading);
}

function credentialsProblemOf(reading: Reading): string | null {
  const { accessKeyId, secretAccessKey, sessionToken, roleArn, webIdentityTokenFile } = reading;
  if (reading.usesInstanceProfile && (accessKeyId ?? roleArn) !== null) {
    return `sets both "instance_profile" and "${accessKeyId === null ? "role_arn" : "access_key_id"}"`;
  }
  if (!reading.usesInstanceProfile && reading.instanceMetadataEndpoint !== null) {
    return 'sets "instance_metadata_endpoint" without "instance_profile"';
  }
  if ((accessKeyId === null) !== (secretAccessKey === null)) {
    return 'needs both "access_key_id" and "secret_access_key", or neither';
  }
  if (sessionToken !== null && accessKeyId === null) {
    return 'sets "session_token" without "access_key_id"';
  }
  if ((roleArn === null) !== (webIdentityTokenFile === null)) {
    return 'needs both "role_arn" and "web_identity_token_file", or neither';
  }
  return accessKeyId !== null && roleArn !== null
    ? 'sets both "access_key_id" and "role_arn"'
    : null;
}

function endpointOf(node: ConfigNode): string {
  const text = stringOf(node);
  const parts = endpointUrl.exec(text);
  if (parts === null || Number(parts[1] ?? 0) > highestPort) {
    const form = '"https://host:port" or "http://host:port", without a path or credentials';
    throw new WrongType(node, `${node.key} must have the form ${form}`);
  }
  return trim(text, "/");
}
