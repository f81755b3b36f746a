import { expect, test } from "bun:test";
import { changesBetween } from "../../../../src/config/diff/changes.ts";
import { defaultTieredStorageOptions } from "../../../../src/config/options/tiered-storage-options.ts";
import { formatConfig } from "../../../../src/config/report/show.ts";
import { errorOf, fileName, memoryPorts, optionsOf } from "../loading.ts";

const block = (text: string): string => `jetstream { tiered_storage { ${text} } }`;
const url = 'url: "s3://bucket/prefix"';

test("the block names a bucket, and everything else has a default", () => {
  const text = `${url}, endpoint: "http://127.0.0.1:9000", region: eu-west-1, cache_size: 1GB`;
  expect(optionsOf(block(text)).jetStream.tieredStorage).toEqual({
    ...defaultTieredStorageOptions,
    bucket: "bucket",
    prefix: "prefix/",
    endpoint: "http://127.0.0.1:9000",
    region: "eu-west-1",
    cacheBytes: 2 ** 30,
  });
  const limits =
    'url: "s3://bucket", max_upload_delay: "30s", deletion_delay: "1h", max_remote_bytes: "2T"';
  expect(optionsOf(block(limits)).jetStream.tieredStorage).toMatchObject({
    prefix: "",
    maxUploadDelayMillis: 30_000,
    deletionDelayMillis: 3_600_000,
    maxRemoteBytes: 2 ** 41,
  });
});

test.each([
  ["region: x", 'needs a "url"'],
  ['url: "https://bucket"', 'must have the form "s3://bucket/prefix"'],
  ['url: "s3://id:geheim@bucket"', 'must have the form "s3://bucket/prefix"'],
  ['url: "s3://bucket/a/../b"', 'must have the form "s3://bucket/prefix"'],
  [`${url}, endpoint: "http://id:geheim@127.0.0.1"`, "without a path or credentials"],
  [`${url}, secret_access_key: geheim`, 'needs both "access_key_id" and "secret_access_key"'],
  [`${url}, secret_access_key: [geheim]`, "takes a string"],
  [`${url}, session_token: geheim`, 'without "access_key_id"'],
  [`${url}, role_arn: r`, 'needs both "role_arn" and "web_identity_token_file"'],
  [`${url}, max_upload_delay: "0s"`, "takes a duration from"],
  [`${url}, instance_profile: true, access_key_id: a, secret_access_key: geheim`, "sets both"],
  [`${url}, instance_metadata_endpoint: "http://127.0.0.1:1"`, 'without "instance_profile"'],
  [`${url}, server_side_encryption: kms`, '"AES256", "aws:kms" or "aws:kms:dsse"'],
  [`${url}, server_side_encryption: AES256, kms_key_id: k`, "without server_side_encryption"],
  [`${url}, server_side_encryption: "aws:kms", kms_key_id: "a b"`, "ARN of a KMS key"],
  [`${url}, deletion_delay: "-1s"`, "takes a duration like"],
  [`${url}, cache_size: 0`, "a positive size"],
])("%s is rejected without quoting a secret", (text, reason) => {
  expect(errorOf(block(text))).toContain(reason);
  expect(errorOf(block(text))).not.toContain("geheim");
});

const keys = (secret: string): string =>
  `${url}, access_key_id: ${secret}, secret_access_key: ${secret}, session_token: ${secret}`;

test("config show hides the credentials", () => {
  const ports = memoryPorts({ [fileName]: block(keys("geheim")) });
  const shown = JSON.stringify(formatConfig({ config: fileName }, ports));
  expect(shown).toContain("s3://bucket/prefix");
  expect(shown).not.toContain("geheim");
});

test("a reload may change the credentials, but not the bucket", () => {
  const between = (before: string, after: string): ReturnType<typeof changesBetween> =>
    changesBetween(optionsOf(before), optionsOf(after));
  expect(between(block(keys("one")), block(keys("two")))).toMatchObject({
    changes: [{ text: "Reloaded: JetStream tiered_storage" }],
    unsupported: [],
  });
  const others = ['url: "s3://bucket/other"', `${url}, endpoint: "http://127.0.0.1:1"`].map(block);
  for (const other of [...others, "jetstream {}"]) {
    expect(between(block(url), other).unsupported).toEqual([
      expect.stringContaining("not supported for the bucket of tiered_storage"),
    ]);
  }
});
