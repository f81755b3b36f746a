// Derives the addresses of a bucket and of STS from the configuration, the `AWS_*` variables and
// the defaults of AWS, in that order.

import { trimEnd } from "../../base/trim.ts";
import type { BucketSettings } from "../../ports/object-store.ts";

export type Environment = (name: string) => string | undefined;

/** Returns the first of these variables that is not empty. */
export function variable(environment: Environment, ...names: readonly string[]): string | null {
  return names.map((name) => environment(name)?.trim() ?? "").find((text) => text !== "") ?? null;
}

export function regionOf({ region }: BucketSettings, environment: Environment): string {
  return region ?? variable(environment, "AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1";
}

/** The URL has no trailing slash. */
export function bucketUrl(settings: BucketSettings, environment: Environment): string {
  const { bucket, addressing } = settings;
  const own = settings.endpoint ?? variable(environment, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
  const endpoint = trimEnd(own ?? awsEndpoint("s3", regionOf(settings, environment)), "/");
  // The certificates of AWS do not cover a bucket name with dots.
  const usual = own === null && !bucket.includes(".") ? "virtual_host" : "path";
  return (addressing ?? usual) === "path"
    ? `${endpoint}/${bucket}`
    : endpoint.replace("://", `://${bucket}.`);
}

export function stsUrl(settings: BucketSettings, environment: Environment): string {
  return (
    settings.stsEndpoint ??
    variable(environment, "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL") ??
    awsEndpoint("sts", regionOf(settings, environment))
  );
}

function awsEndpoint(service: string, region: string): string {
  return `https://${service}.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
}
