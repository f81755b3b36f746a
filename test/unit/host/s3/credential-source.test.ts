// Tests the choice of credentials as a pure function. The default addresses are only compared as
// text, and never contacted.

import { expect, test } from "bun:test";
import { defaultTieredStorageOptions } from "../../../../src/config/options/tiered-storage-options.ts";
import {
  type CredentialSource,
  credentialSource,
} from "../../../../src/host/s3/credential-source.ts";
import type { BucketSettings } from "../../../../src/ports/object-store.ts";

function sourceOf(
  variables: Readonly<Record<string, string>>,
  settings: Partial<BucketSettings> = {},
): CredentialSource {
  const all = { ...defaultTieredStorageOptions, ...settings };
  return credentialSource(all, (name) => variables[name]);
}

const full = (uri: string): Record<string, string> => ({ AWS_CONTAINER_CREDENTIALS_FULL_URI: uri });

test("the configuration comes first, then keys, a web identity and a container's agent", () => {
  const container = full("http://127.0.0.1:1/");
  const role = { ...container, AWS_ROLE_ARN: "arn", AWS_WEB_IDENTITY_TOKEN_FILE: "/token" };
  const keys = { ...role, AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };
  expect(sourceOf({})).toEqual({ kind: "fixed", keys: null });
  expect(sourceOf(container).kind).toBe("container");
  expect(sourceOf(role).kind).toBe("webIdentity");
  expect(sourceOf(keys)).toMatchObject({ keys: { accessKeyId: "id" } });
  expect(sourceOf(keys, { usesInstanceProfile: true }).kind).toBe("instance");
});

test("a relative URI is a path on the ECS agent, and takes precedence over a full one", () => {
  const relative = (path: string): CredentialSource =>
    sourceOf({ ...full("http://127.0.0.1:1/"), AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: path });
  expect(relative("/v2/credentials/1")).toMatchObject({
    url: "http://169.254.170.2/v2/credentials/1",
  });
  expect(relative("v2/credentials/1").kind).toBe("invalid");
});

test.each([
  ["http://169.254.170.23/v1/credentials", "container"],
  ["http://[fd00:ec2::23]/v1/credentials", "container"],
  ["http://127.0.0.5:8/", "container"],
  ["http://[::1]:8/", "container"],
  ["http://localhost:8/", "container"],
  ["https://agent.example/", "container"],
  ["http://agent.example/", "invalid"],
  ["http://127.0.0.1.example/", "invalid"],
  ["http://127.0.0.1@agent.example/", "invalid"],
  ["file:///credentials", "invalid"],
  ["agent", "invalid"],
] as const)("the full URI %s is %s", (uri, kind) => {
  expect(sourceOf(full(uri)).kind).toBe(kind);
});

test("the address of the metadata service comes from the configuration, the variables or the default", () => {
  const on = { usesInstanceProfile: true };
  const moved = { AWS_EC2_METADATA_SERVICE_ENDPOINT: "http://127.0.0.1:1/" };
  expect(sourceOf({}, on)).toEqual({ kind: "instance", url: "http://169.254.169.254" });
  expect(sourceOf({ AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE: "IPv6" }, on)).toMatchObject({
    url: "http://[fd00:ec2::254]",
  });
  expect(sourceOf(moved, on)).toMatchObject({ url: "http://127.0.0.1:1" });
  expect(sourceOf(moved, { ...on, instanceMetadataEndpoint: "http://127.0.0.1:2" })).toMatchObject({
    url: "http://127.0.0.1:2",
  });
  expect(sourceOf({ AWS_EC2_METADATA_SERVICE_ENDPOINT: "localhost:1" }, on).kind).toBe("invalid");
  expect(sourceOf({ AWS_EC2_METADATA_DISABLED: "True" }, on).kind).toBe("invalid");
  expect(sourceOf(moved)).toEqual({ kind: "fixed", keys: null });
});
