// Decides where the credentials for S3 come from. The configuration takes precedence over the
// `AWS_*` variables, which are tried in the order of the AWS SDKs. The instance metadata service is
// chosen only if the configuration asks for it.

import { trimEnd } from "../../base/trim.ts";
import type { AccessKeys, BucketSettings } from "../../ports/object-store.ts";
import { type Environment, stsUrl, variable } from "./s3-endpoints.ts";

/** STS exchanges the token in a file for the keys of a role. */
export interface WebIdentitySource {
  readonly kind: "webIdentity";
  readonly url: string;
  readonly arn: string;
  readonly tokenFile: string;
}

/** The agent of ECS or of EKS Pod Identity. */
export interface ContainerSource {
  readonly kind: "container";
  readonly url: string;
  /** Takes precedence over `token`. */
  readonly tokenFile: string | null;
  readonly token: string | null;
}

/** The metadata service of an EC2 instance. */
export interface InstanceSource {
  readonly kind: "instance";
  /** The service's URL, without a trailing slash. */
  readonly url: string;
}

export type TemporarySource = WebIdentitySource | ContainerSource | InstanceSource;

export type CredentialSource =
  | TemporarySource
  /** Without keys, requests are anonymous. */
  | { readonly kind: "fixed"; readonly keys: AccessKeys | null }
  | { readonly kind: "invalid"; readonly reason: string };

const ecsHost = "169.254.170.2";
/**
 * The hosts other than 127.0.0.0/8 that may receive a container's token in plaintext, as
 * `URL.hostname` spells them.
 */
const agentHosts: ReadonlySet<string> = new Set([
  ecsHost,
  "169.254.170.23",
  "[fd00:ec2::23]",
  "[::1]",
  "localhost",
]);

export function credentialSource(
  settings: BucketSettings,
  environment: Environment,
): CredentialSource {
  if (settings.usesInstanceProfile) {
    return instanceSource(settings, environment);
  }
  const keys = settings.keys ?? (settings.roleArn === null ? keysIn(environment) : null);
  if (keys !== null) {
    return { kind: "fixed", keys };
  }
  const arn = settings.roleArn ?? variable(environment, "AWS_ROLE_ARN");
  const tokenFile =
    settings.webIdentityTokenFile ?? variable(environment, "AWS_WEB_IDENTITY_TOKEN_FILE");
  if (arn !== null && tokenFile !== null) {
    return { kind: "webIdentity", url: stsUrl(settings, environment), arn, tokenFile };
  }
  return containerSource(environment) ?? { kind: "fixed", keys: null };
}

function keysIn(environment: Environment): AccessKeys | null {
  const accessKeyId = variable(environment, "AWS_ACCESS_KEY_ID");
  const secretAccessKey = variable(environment, "AWS_SECRET_ACCESS_KEY");
  return accessKeyId === null || secretAccessKey === null
    ? null
    : { accessKeyId, secretAccessKey, sessionToken: variable(environment, "AWS_SESSION_TOKEN") };
}

function containerSource(environment: Environment): CredentialSource | null {
  const path = variable(environment, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
  // Any other first character would continue the host name.
  if (path?.startsWith("/") === false) {
    return invalid('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must begin with "/"');
  }
  const text =
    path === null
      ? variable(environment, "AWS_CONTAINER_CREDENTIALS_FULL_URI")
      : `http://${ecsHost}${path}`;
  if (text === null) {
    return null;
  }
  const url = URL.parse(text);
  if (url === null || !isSafeForToken(url)) {
    return invalid(
      "AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https URL, or an http URL of a loopback address or of the ECS or EKS agent",
    );
  }
  return {
    kind: "container",
    url: url.href,
    tokenFile: variable(environment, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
    token: variable(environment, "AWS_CONTAINER_AUTHORIZATION_TOKEN"),
  };
}

function isSafeForToken({ protocol, hostname }: URL): boolean {
  const isLocal = agentHosts.has(hostname) || /^127\.[0-9]+\.[0-9]+\.[0-9]+$/.test(hostname);
  return protocol === "https:" || (protocol === "http:" && isLocal);
}

function instanceSource(settings: BucketSettings, environment: Environment): CredentialSource {
  if (variable(environment, "AWS_EC2_METADATA_DISABLED")?.toLowerCase() === "true") {
    return invalid("instance_profile is set, but AWS_EC2_METADATA_DISABLED forbids its use");
  }
  const mode = variable(environment, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE")?.toLowerCase();
  const url =
    settings.instanceMetadataEndpoint ??
    variable(environment, "AWS_EC2_METADATA_SERVICE_ENDPOINT") ??
    (mode === "ipv6" ? "http://[fd00:ec2::254]" : "http://169.254.169.254");
  return /^https?:\/\//i.test(url) && URL.canParse(url)
    ? { kind: "instance", url: trimEnd(url, "/") }
    : invalid("AWS_EC2_METADATA_SERVICE_ENDPOINT must be an http or https URL");
}

function invalid(reason: string): CredentialSource {
  return { kind: "invalid", reason };
}
