// Implements the object store port with the S3 API. aws4fetch signs the requests.

import { AwsV4Signer } from "aws4fetch";
import { utf8Text } from "../../base/bytes.ts";
import { ServerError } from "../../base/server-error.ts";
import type {
  AccessKeys,
  BucketSettings,
  ObjectFailure,
  ObjectInfo,
  ObjectListing,
  OpenBucket,
} from "../../ports/object-store.ts";
import { bodyPart, bodyWithin } from "../network/response-body.ts";
import { type CredentialsDeps, S3Credentials } from "./s3-credentials.ts";
import { bucketUrl, regionOf, variable } from "./s3-endpoints.ts";
import {
  endedEarly,
  HttpRequests,
  rejected,
  type ServiceFailure,
  timedOut,
  unreachable,
} from "./s3-http.ts";
import { parseXml, type XmlElement, xmlChildren, xmlText } from "./s3-xml.ts";
import { UploadChecksums } from "./upload-checksums.ts";

/** `timeoutMillis` is the deadline of a request with little data. */
export type S3Deps = Omit<CredentialsDeps, "http">;

interface S3Request {
  readonly method: "GET" | "PUT" | "DELETE";
  /** Null addresses the bucket itself. */
  readonly key: string | null;
  readonly query?: readonly (readonly [name: string, value: string])[];
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** The most data that the request may move, which extends its deadline. */
  readonly bytes?: number;
  /** Multiplies the deadline. */
  readonly timeoutFactor?: number;
}

const maxListingBytes = 4 * 1024 * 1024;
const maxReplyBytes = 64 * 1024;
/**
 * A transfer gets one second per MiB. Each timeout doubles that, up to this factor, so that a slow
 * link still makes progress.
 */
const millisPerByte = 1000 / 2 ** 20;
const maxSlowdown = 32;
/**
 * A listing must skip the delete markers of a versioned bucket, which can take minutes. Each
 * timeout multiplies the deadline for its prefix by the first factor, up to the second.
 */
const listingTimeoutStep = 4;
const maxListingTimeoutFactor = 64;
const maxSlowPrefixes = 4096;
const crcHeader = "x-amz-checksum-crc32";
const staleKeyCodes: ReadonlySet<string> = new Set([
  "ExpiredToken",
  "InvalidAccessKeyId",
  "InvalidToken",
]);

export class S3Bucket implements OpenBucket {
  readonly #deps: S3Deps;
  readonly #settings: () => BucketSettings;
  readonly #http: HttpRequests = new HttpRequests(() => this.#trusted());
  readonly #checksums: UploadChecksums = new UploadChecksums();
  readonly #credentials: S3Credentials;
  /** The content of the CA file, which is read again after a reload. */
  readonly #authorities: WeakMap<BucketSettings, string> = new WeakMap();
  #signing: { readonly scope: string; readonly cache: Map<string, ArrayBuffer> } | null = null;
  /**
   * Every store verifies an MD5, but a CRC-32 costs far less. Uploads carry both until a response
   * shows whether it is verified.
   */
  #checksum: "both" | "crc32" | "md5" = "both";
  /** By method, because a link can be slow in one direction only. */
  readonly #slowdown: Record<S3Request["method"], number> = { GET: 1, PUT: 1, DELETE: 1 };
  /** The deadline factors of the prefixes whose listing is slow, oldest first. */
  readonly #slowPrefixes: Map<string, number> = new Map();

  constructor(deps: S3Deps, settings: () => BucketSettings) {
    this.#deps = deps;
    this.#settings = settings;
    this.#credentials = new S3Credentials({ ...deps, http: this.#http });
  }

  async put(key: string, body: Uint8Array): Promise<ObjectFailure | null> {
    const checksum = this.#checksum;
    const headers = {
      ...encryptionHeaders(this.#settings()),
      ...(checksum !== "md5" && {
        [crcHeader]: await this.#checksums.crc32(body),
        // AWS documents that a bucket with Object Lock requires this header or an MD5.
        "x-amz-sdk-checksum-algorithm": "CRC32",
      }),
      ...(checksum !== "crc32" && { "content-md5": await this.#checksums.md5(body) }),
    };
    const request = { method: "PUT", key, headers, body, bytes: body.length } as const;
    const result = await this.#send(request, async (response) => {
      await bodyWithin(response, maxReplyBytes);
      return { crc: response.headers.get(crcHeader) };
    });
    if (!("failure" in result)) {
      const isVerified = result.crc !== null && result.crc === headers[crcHeader];
      if (!isVerified && result.crc !== null && checksum !== "md5") {
        return unreachable("the object store has computed a different checksum");
      }
      this.#checksum = isVerified ? "crc32" : "md5";
      return isVerified || checksum !== "crc32" ? null : this.put(key, body);
    }
    const status = "status" in result ? result.status : 0;
    const isRefused = status === 501 || (status === 400 && result.failure === "rejected");
    if (checksum !== "md5" && isRefused) {
      // Some stores reject the CRC header, and some confirm it but require an MD5 under Object
      // Lock. If the cause was another one, the next upload tries both again.
      this.#checksum = "md5";
      const failure = await this.put(key, body);
      this.#checksum = failure === null ? "md5" : "both";
      return failure;
    }
    return plain(result);
  }

  async get(key: string, maxBytes: number): Promise<ObjectFailure | Uint8Array> {
    const result = await this.#send(
      { method: "GET", key, bytes: maxBytes },
      async (response) =>
        (await bodyWithin(response, maxBytes)) ??
        rejected(`the response exceeds ${maxBytes} bytes`),
    );
    return "failure" in result ? plain(result) : result;
  }

  async getRange(key: string, start: number, length: number): Promise<ObjectFailure | Uint8Array> {
    const headers = { range: `bytes=${start}-${start + length - 1}` };
    const result = await this.#send(
      { method: "GET", key, headers, bytes: length },
      async (response) => {
        const extent = extentOf(response);
        if (extent === null || extent.start > start) {
          await response.body?.cancel();
          return unreachable("the response has another range than the request");
        }
        const bytes = await bodyPart(response, start - extent.start, length);
        if (bytes.length === length) {
          return bytes;
        }
        const isTooShort = extent.size !== null && extent.size < start + length;
        return isTooShort ? tooShort(extent.size) : endedEarly;
      },
    );
    return "failure" in result ? plain(result) : result;
  }

  /**
   * Reads the first byte, because the response to a HEAD does not tell a missing key from a missing
   * bucket.
   */
  async head(key: string): Promise<ObjectFailure | ObjectInfo> {
    const headers = { range: "bytes=0-0" };
    const result = await this.#send({ method: "GET", key, headers }, async (response) => {
      const size = extentOf(response)?.size ?? null;
      await bodyPart(response, 0, 1);
      return size === null ? unreachable("the response does not state the size") : { key, size };
    });
    if ("status" in result && result.status === 416) {
      return { key, size: 0 };
    }
    return "failure" in result ? plain(result) : result;
  }

  async list(
    prefix: string,
    {
      isShallow,
      continuation,
    }: { readonly isShallow: boolean; readonly continuation: string | null },
  ): Promise<ObjectFailure | ObjectListing> {
    const root = this.#settings().prefix;
    const query: (readonly [string, string])[] = [
      ["list-type", "2"],
      ["encoding-type", "url"],
      ["prefix", `${root}${prefix}`],
      ...(isShallow ? [["delimiter", "/"] as const] : []),
      ...(continuation === null ? [] : [["continuation-token", continuation] as const]),
    ];
    const { clock, timeoutMillis } = this.#deps;
    const [began, timeoutFactor] = [clock.monotonicMillis(), this.#slowPrefixes.get(prefix) ?? 1];
    const result = await this.#send(
      { method: "GET", key: null, query, timeoutFactor },
      async (response) => {
        const xml = await bodyWithin(response, maxListingBytes);
        const listing = xml && listingIn(utf8Text(xml), root, prefix);
        const isStuck = continuation !== null && listing?.next === continuation;
        return listing === null || isStuck ? unreachable("the listing is malformed") : listing;
      },
    );
    if (result === timedOut) {
      await this.#noteSlow(prefix, timeoutFactor);
    } else if (continuation === null && clock.monotonicMillis() - began < timeoutMillis / 2) {
      this.#slowPrefixes.delete(prefix);
    }
    return "failure" in result ? plain(result) : result;
  }

  async delete(key: string): Promise<ObjectFailure | null> {
    const result = await this.#send({ method: "DELETE", key }, async (response) => {
      await bodyWithin(response, maxReplyBytes);
      return null;
    });
    return result === null || result.failure === "missing" ? null : plain(result);
  }

  [Symbol.dispose](): void {
    this.#http[Symbol.dispose]();
    this.#checksums[Symbol.dispose]();
  }

  /** In an outage, a longer deadline would only delay the recovery. */
  async #noteSlow(prefix: string, timeoutFactor: number): Promise<void> {
    const found = await this.head(`${prefix}-`);
    if ("failure" in found && found.failure === "unreachable") {
      return;
    }
    this.#slowPrefixes.set(
      prefix,
      Math.min(timeoutFactor * listingTimeoutStep, maxListingTimeoutFactor),
    );
    if (this.#slowPrefixes.size > maxSlowPrefixes) {
      const [oldest = ""] = this.#slowPrefixes.keys();
      this.#slowPrefixes.delete(oldest);
    }
  }

  async #send<T>(
    request: S3Request,
    read: (response: Response) => Promise<T | ObjectFailure>,
  ): Promise<T | ObjectFailure | ServiceFailure> {
    const { environment, clock } = this.#deps;
    const settings = this.#settings();
    const { method, body = null, bytes = 0, timeoutFactor = 1 } = request;
    try {
      const url = urlOf(bucketUrl(settings, environment), settings.prefix, request);
      const keys = await this.#credentials.keys(settings);
      if (keys !== null && "failure" in keys) {
        return keys;
      }
      const headers = await this.#headersOf(settings, request, url, keys);
      headers.set("accept-encoding", "identity");
      const transferMillis = bytes * millisPerByte * this.#slowdown[method];
      const timeoutMillis = this.#deps.timeoutMillis * timeoutFactor + transferMillis;
      const began = clock.monotonicMillis();
      const result = await this.#http.send({ method, url, headers, body, timeoutMillis }, read);
      if (isServiceFailure(result)) {
        return this.#explained(result, keys);
      }
      if (result === timedOut) {
        this.#slowdown[method] = Math.min(2 * this.#slowdown[method], maxSlowdown);
      } else if (clock.monotonicMillis() - began < movedBytes(request, result) * millisPerByte) {
        this.#slowdown[method] = 1;
      }
      return result;
    } catch {
      // The exception's message may quote a header or a URL that has a secret in it.
      return rejected("the endpoint or the credentials are malformed");
    }
  }

  #explained(failure: ServiceFailure, keys: AccessKeys | null): ServiceFailure {
    if (keys !== null && staleKeyCodes.has(failure.code)) {
      this.#credentials.refused(keys);
    }
    return keys === null && failure.status === 403
      ? { ...failure, reason: `${failure.reason} (no credentials are configured)` }
      : failure;
  }

  /** Without keys, the request is anonymous. */
  async #headersOf(
    settings: BucketSettings,
    { method, headers = {} }: S3Request,
    url: string,
    keys: AccessKeys | null,
  ): Promise<Headers> {
    if (keys === null) {
      return new Headers(headers);
    }
    const { accessKeyId, secretAccessKey, sessionToken } = keys;
    const datetime = new Date(this.#deps.clock.wallMillis())
      .toISOString()
      .replace(/[:-]|\.\d{3}/g, "");
    // The cache gains a signing key for each day and secret, so it is replaced when either changes.
    const scope = `${datetime.slice(0, 8)} ${accessKeyId}`;
    if (this.#signing?.scope !== scope) {
      this.#signing = { scope, cache: new Map() };
    }
    const signer = new AwsV4Signer({
      method,
      url,
      headers,
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === null ? {} : { sessionToken }),
      service: "s3",
      region: regionOf(settings, this.#deps.environment),
      datetime,
      cache: this.#signing.cache,
    });
    return (await signer.sign()).headers;
  }

  /** Returns null for the system's CAs. Throws ServerError if the CA file is unusable. */
  #trusted(): string | null {
    const { disk, environment } = this.#deps;
    const settings = this.#settings();
    const file = settings.authorityFile ?? variable(environment, "AWS_CA_BUNDLE");
    if (file === null) {
      return null;
    }
    const authorities = this.#authorities.get(settings) ?? disk.readText(file);
    // Bun would take an empty CA file for none, and trust its bundled CAs.
    if (!authorities.includes("-----BEGIN ")) {
      throw new ServerError("EINVAL", `${file} contains no CA certificate`);
    }
    this.#authorities.set(settings, authorities);
    return authorities;
  }
}

function encryptionHeaders(settings: BucketSettings): Readonly<Record<string, string>> {
  const { serverSideEncryption: kind, kmsKeyId } = settings;
  return {
    ...(kind !== null && { "x-amz-server-side-encryption": kind }),
    ...(kmsKeyId !== null && { "x-amz-server-side-encryption-aws-kms-key-id": kmsKeyId }),
  };
}

function isServiceFailure(result: unknown): result is ServiceFailure {
  return typeof result === "object" && result !== null && "status" in result;
}

/** A file may be far smaller than the limit of its read, and a failed request proves nothing. */
function movedBytes({ body }: S3Request, result: unknown): number {
  if (result instanceof Uint8Array) {
    return result.length;
  }
  const hasFailed = typeof result === "object" && result !== null && "failure" in result;
  return hasFailed ? 0 : (body?.length ?? 0);
}

function plain({ failure, reason }: ObjectFailure): ObjectFailure {
  return { failure, reason };
}

function tooShort(size: number): ObjectFailure {
  return { failure: "missing", reason: `the object has only ${size} bytes` };
}

function urlOf(bucket: string, prefix: string, { key, query = [] }: S3Request): string {
  const path = key === null ? "" : `${prefix}${key}`.split("/").map(escaped).join("/");
  const search = query.map(([name, value]) => `${name}=${escaped(value)}`).join("&");
  return key === null ? `${bucket}?${search}` : `${bucket}/${path}`;
}

/** Escapes exactly the characters that the signature escapes. */
function escaped(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (sign) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

/**
 * Returns where the body starts in the object, and the object's size if it is stated. A store may
 * ignore a requested range.
 */
function extentOf({
  status,
  headers,
}: Response): { readonly start: number; readonly size: number | null } | null {
  // rclone and lakeFS send a range with status 200.
  if (status === 200 && !headers.has("content-range")) {
    const length = headers.get("content-length");
    return { start: 0, size: length === null ? null : Number(length) };
  }
  const [, start, size] =
    /^bytes ([0-9]+)-[0-9]+\/([0-9]+|\*)$/.exec(headers.get("content-range") ?? "") ?? [];
  return start === undefined
    ? null
    : { start: Number(start), size: size === "*" ? null : Number(size) };
}

/** Returns null unless the listing is complete: a truncated one would make objects look unused. */
function listingIn(body: string, root: string, prefix: string): ObjectListing | null {
  const [xml] = xmlChildren(parseXml(body), "ListBucketResult");
  const isEscaped = xmlText(xml, "EncodingType") === "url";
  const keyIn = (element: XmlElement, name: string): string => {
    const text = xmlText(element, name);
    return isEscaped ? decodeURIComponent(text.replaceAll("+", " ")) : text;
  };
  const objects = xmlChildren(xml, "Contents").map((element) => ({
    key: keyIn(element, "Key"),
    size: Number(xmlText(element, "Size")),
  }));
  const prefixes = xmlChildren(xml, "CommonPrefixes").map((element) => keyIn(element, "Prefix"));
  const isTruncated = xmlText(xml, "IsTruncated") === "true";
  const next = isTruncated ? xmlText(xml, "NextContinuationToken") || null : null;
  const isSound =
    xml !== undefined &&
    isTruncated === (next !== null) &&
    [...objects.map(({ key }) => key), ...prefixes].every((key) => key.startsWith(root + prefix));
  if (!isSound) {
    return null;
  }
  return {
    objects: objects.map(({ key, size }) => ({ key: key.slice(root.length), size })),
    prefixes: prefixes.map((key) => key.slice(root.length)),
    next,
  };
}
