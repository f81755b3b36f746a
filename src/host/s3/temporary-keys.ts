// Requests temporary keys from STS, from a container's agent or from the instance metadata service.
// No failure quotes a token or a response, because either may contain a secret.

import { unreachable as impossible } from "../../base/assert.ts";
import { utf8Text } from "../../base/bytes.ts";
import { ServerError } from "../../base/server-error.ts";
import type { Disk } from "../../ports/disk.ts";
import type { AccessKeys, ObjectFailure } from "../../ports/object-store.ts";
import { bodyWithin } from "../network/response-body.ts";
import type {
  ContainerSource,
  InstanceSource,
  TemporarySource,
  WebIdentitySource,
} from "./credential-source.ts";
import { type Environment, variable } from "./s3-endpoints.ts";
import { type HttpRequests, rejected, unreachable } from "./s3-http.ts";
import { parseXml, xmlText } from "./s3-xml.ts";

export interface KeyRequestDeps {
  readonly environment: Environment;
  readonly disk: Pick<Disk, "readText">;
  readonly http: HttpRequests;
  readonly timeoutMillis: number;
}

export interface TemporaryKeys {
  readonly keys: AccessKeys;
  /** The wall time at which they expire. */
  readonly endMillis: number;
}

type Issued = TemporaryKeys | ObjectFailure;

const maxResponseBytes = 64 * 1024;
/** A token of the metadata service is used only for the two requests that follow it. */
const metadataTokenSeconds = 300;
const noKeys: ObjectFailure = unreachable("the response contains no credentials");

/** Never rejects. */
export async function requestKeys(deps: KeyRequestDeps, source: TemporarySource): Promise<Issued> {
  const [action, request] = requestFor(deps, source);
  const result = await request.catch((failure: unknown) =>
    rejected(failure instanceof ServerError ? failure.message : "the token is malformed"),
  );
  if (!("failure" in result)) {
    return result;
  }
  const reason = `cannot ${action}: ${result.reason}`;
  return result.failure === "rejected" ? rejected(reason) : unreachable(reason);
}

function requestFor(
  deps: KeyRequestDeps,
  source: TemporarySource,
): readonly [action: string, request: Promise<Issued>] {
  switch (source.kind) {
    case "webIdentity":
      return [`assume the role ${source.arn}`, assumeRole(deps, source)];
    case "container":
      return ["get the container's credentials", containerKeys(deps, source)];
    case "instance":
      return ["get the instance profile's credentials", instanceKeys(deps, source)];
    default:
      return impossible(source);
  }
}

async function assumeRole(
  deps: KeyRequestDeps,
  { url, arn, tokenFile }: WebIdentitySource,
): Promise<Issued> {
  const body = new URLSearchParams([
    ["Action", "AssumeRoleWithWebIdentity"],
    ["Version", "2011-06-15"],
    ["RoleArn", arn],
    ["RoleSessionName", variable(deps.environment, "AWS_ROLE_SESSION_NAME") ?? "midge"],
    // Kubernetes replaces the token from time to time.
    ["WebIdentityToken", deps.disk.readText(tokenFile).trim()],
  ]).toString();
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  const xml = await fetchText(deps, { method: "POST", url, headers, body });
  if (typeof xml !== "string") {
    return xml;
  }
  const names = ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"];
  const response = parseXml(xml);
  return keysOf(names.map((name) => xmlText(response, name).trim()));
}

async function containerKeys(
  deps: KeyRequestDeps,
  { url, tokenFile, token }: ContainerSource,
): Promise<Issued> {
  const authorization = tokenFile === null ? token : deps.disk.readText(tokenFile).trim();
  const headers = authorization === null ? {} : { authorization };
  return keysInJson(await fetchText(deps, { method: "GET", url, headers, isDirect: true }));
}

/** Uses version 2 of the service, and never falls back to requests without a token. */
async function instanceKeys(deps: KeyRequestDeps, { url }: InstanceSource): Promise<Issued> {
  const token = await fetchText(deps, {
    method: "PUT",
    url: `${url}/latest/api/token`,
    headers: { "x-aws-ec2-metadata-token-ttl-seconds": `${metadataTokenSeconds}` },
    isDirect: true,
  });
  if (typeof token !== "string") {
    return token;
  }
  const get = (name: string): Promise<string | ObjectFailure> =>
    fetchText(deps, {
      method: "GET",
      url: `${url}/latest/meta-data/iam/security-credentials/${name}`,
      headers: { "x-aws-ec2-metadata-token": token.trim() },
      isDirect: true,
    });
  const roles = await get("");
  if (typeof roles !== "string") {
    const isAbsent = "status" in roles && roles.status === 404;
    return isAbsent ? rejected("the instance has no IAM role") : roles;
  }
  const role = roles.trim().split("\n", 1)[0] ?? "";
  return /^[\w+=,.@-]+$/.test(role)
    ? keysInJson(await get(role))
    : unreachable("the response names no role");
}

function fetchText(
  { http, timeoutMillis }: KeyRequestDeps,
  request: {
    readonly method: string;
    readonly url: string;
    readonly headers: Readonly<Record<string, string>>;
    readonly body?: string;
    readonly isDirect?: boolean;
  },
): Promise<string | ObjectFailure> {
  const headers = new Headers({ ...request.headers, "accept-encoding": "identity" });
  return http.send({ body: null, ...request, headers, timeoutMillis }, async (response) => {
    const body = await bodyWithin(response, maxResponseBytes);
    return body === null ? noKeys : utf8Text(body);
  });
}

function keysInJson(text: string | ObjectFailure): Issued {
  if (typeof text !== "string") {
    return text;
  }
  try {
    const { AccessKeyId, SecretAccessKey, Token, Expiration } = JSON.parse(text);
    return keysOf([AccessKeyId, SecretAccessKey, Token, Expiration]);
  } catch {
    return noKeys;
  }
}

function keysOf(fields: readonly unknown[]): Issued {
  const [accessKeyId, secretAccessKey, sessionToken, expiration] = fields.map((field) =>
    typeof field === "string" ? field : "",
  );
  const endMillis = Date.parse(expiration ?? "");
  return accessKeyId && secretAccessKey && sessionToken && !Number.isNaN(endMillis)
    ? { keys: { accessKeyId, secretAccessKey, sessionToken }, endMillis }
    : noKeys;
}
