// Runs the object store contract against the S3 client, and tests how the client handles faults and
// credentials. Every endpoint is a mock on loopback, and the client sees only the environment that
// a test gives it.

import { afterAll, describe, expect, spyOn, test } from "bun:test";
import { DiskError } from "../../../src/base/server-error.ts";
import { defaultTieredStorageOptions } from "../../../src/config/options/tiered-storage-options.ts";
import { S3Bucket } from "../../../src/host/s3/s3-bucket.ts";
import { bucketUrl, stsUrl } from "../../../src/host/s3/s3-endpoints.ts";
import { HttpRequests, timedOut } from "../../../src/host/s3/s3-http.ts";
import type { BucketSettings } from "../../../src/ports/object-store.ts";
import { MockS3, s3Error } from "../../support/mock-s3.ts";
import { lacks } from "../../support/system-features.ts";
import { optionsOf } from "../../unit/config/loading.ts";
import { authority, server, stranger } from "./certificates.ts";
import { objectStoreContract } from "./object-store-contract.ts";

const keys = { accessKeyId: "test-id", secretAccessKey: "test-secret", sessionToken: null };
const bytes = Uint8Array.from({ length: 100 }, (_, at) => at);
const firstPage = { isShallow: false, continuation: null };

/** A client whose clock, files, environment and settings a test can change. */
class Client implements Disposable {
  readonly files: Map<string, string> = new Map();
  readonly environment: Record<string, string> = {};
  readonly bucket: S3Bucket;
  nowMillis: number = Date.UTC(2030, 0, 1);
  settings: BucketSettings;

  constructor(
    { endpoint }: Pick<MockS3, "endpoint">,
    settings: Partial<BucketSettings> = {},
    timeoutMillis = 60_000,
  ) {
    const own = { bucket: "bucket", endpoint, stsEndpoint: endpoint, keys };
    this.settings = { ...defaultTieredStorageOptions, ...own, ...settings };
    const now = (): number => this.nowMillis;
    const readText = (path: string): string => {
      const text = this.files.get(path);
      if (text === undefined) {
        throw new DiskError("ENOENT", `open ${path}: no such file`);
      }
      return text;
    };
    const clock = { wallMillis: now, monotonicMillis: now };
    const environment = (name: string): string | undefined => this.environment[name];
    this.bucket = new S3Bucket(
      { clock, disk: { readText }, environment, timeoutMillis },
      () => this.settings,
    );
  }

  [Symbol.dispose](): void {
    this.bucket[Symbol.dispose]();
  }
}

const configured = ({ endpoint }: MockS3, text: string): BucketSettings =>
  optionsOf(
    `jetstream { tiered_storage { url: "s3://bucket/p", endpoint: "${endpoint}", ${text} } }`,
  ).jetStream.tieredStorage as BucketSettings;

const complete = new MockS3();
const minimal = Object.assign(new MockS3(), { verifiesCrc: false, supportsRanges: false });
const lax = Object.assign(new MockS3(), { rangeStatus: 200 });
afterAll(() => {
  lax[Symbol.dispose]();
  complete[Symbol.dispose]();
  minimal[Symbol.dispose]();
});
objectStoreContract("the S3 client", (prefix) => new Client(complete, { prefix }).bucket);
objectStoreContract(
  "the S3 client, with a store that ignores ranges and CRCs",
  (prefix) => new Client(minimal, { prefix }).bucket,
);
objectStoreContract(
  "the S3 client, with a store that sends ranges with status 200",
  (prefix) => new Client(lax, { prefix }).bucket,
);

describe("uploads", () => {
  test.each([true, false])(
    "bytes that change on the way are refused (CRC verified: %p)",
    async (verifiesCrc) => {
      using s3 = Object.assign(new MockS3(), { verifiesCrc });
      using client = new Client(s3);
      expect(await client.bucket.put("a", new Uint8Array(3_000_000).fill(7))).toBeNull();
      s3.intercept = (request) => {
        request.body = request.body.toReversed();
        return null;
      };
      expect(await client.bucket.put("b", bytes)).toEqual({
        failure: "unreachable",
        reason: "400 BadDigest",
      });
      expect(s3.requests.map(({ headers }) => headers.has("content-md5"))).toEqual([
        true,
        !verifiesCrc,
      ]);
    },
  );

  test.each([undefined, server])(
    "a large body is sent in slices, and its length is stated (%#)",
    async (tls) => {
      using s3 = new MockS3(tls);
      using client = new Client(s3, { authorityFile: "/ca.pem" });
      client.files.set("/ca.pem", authority);
      using fetching = spyOn(globalThis, "fetch");
      const large = new Uint8Array(3_000_001).map((_, at) => at % 251);
      expect(await client.bucket.put("a", large)).toBeNull();
      expect(fetching.mock.calls[0]?.[1]?.body).toBeInstanceOf(ReadableStream);
      expect(Buffer.from(large).equals(s3.objects.get("a") ?? bytes)).toBe(true);
      const [{ headers } = { headers: new Headers() }] = s3.requests;
      expect(headers.get("content-length")).toBe("3000001");
      expect(headers.has("transfer-encoding")).toBe(false);
      s3.intercept = () => s3Error(403, "AccessDenied");
      expect(await client.bucket.put("b", large)).toMatchObject({ reason: "403 AccessDenied" });
    },
  );

  test("an upload is repeated with an MD5 if the store stops confirming CRCs", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    await client.bucket.put("a", bytes);
    s3.verifiesCrc = false;
    expect(await client.bucket.put("b", bytes)).toBeNull();
    expect(s3.requests.map(({ headers }) => headers.has("content-md5"))).toEqual([
      true,
      false,
      true,
    ]);
  });

  test("a store that rejects the CRC header gets an MD5 alone", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    s3.intercept = ({ headers }) =>
      headers.has("x-amz-checksum-crc32") ? s3Error(501, "NotImplemented") : null;
    expect(await client.bucket.put("a", bytes)).toBeNull();
    expect(await client.bucket.put("b", bytes)).toBeNull();
    expect(s3.requests).toHaveLength(3);
  });

  test.each([
    ["an MD5", ["content-md5"], 4],
    ["an MD5 or a named algorithm", ["content-md5", "x-amz-sdk-checksum-algorithm"], 3],
  ])("a bucket with Object Lock that requires %s takes every upload", async (_, names, count) => {
    using s3 = new MockS3();
    using client = new Client(s3);
    s3.intercept = ({ headers }) =>
      names.some((name) => headers.has(name)) ? null : s3Error(400, "InvalidRequest");
    for (const key of ["a", "b", "c"]) {
      expect(await client.bucket.put(key, bytes)).toBeNull();
    }
    expect(s3.requests).toHaveLength(count);
  });

  test.each([
    ["", [null, null]],
    ["server_side_encryption: aes256", ["AES256", null]],
    ['server_side_encryption: "aws:kms", kms_key_id: "alias/k"', ["aws:kms", "alias/k"]],
  ])("with %p, only uploads request that encryption, and they sign it", async (text, values) => {
    using s3 = new MockS3();
    using client = new Client(s3, { ...configured(s3, text), keys });
    expect(await client.bucket.put("a", bytes)).toBeNull();
    expect(await client.bucket.get("a", 100)).toEqual(bytes);
    const names = ["x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id"];
    const signed = s3.requests.map(({ headers }) =>
      names.map((name) =>
        headers.get("authorization")?.includes(name) ? headers.get(name) : null,
      ),
    );
    expect(signed).toEqual([values, [null, null]]);
    expect(s3.requests[1]?.headers.has("x-amz-server-side-encryption")).toBe(false);
  });
});

describe("failures", () => {
  test.each([
    [503, "SlowDown", "unreachable"],
    [429, "", "unreachable"],
    [404, "", "unreachable"],
    [400, "RequestTimeout", "unreachable"],
    [403, "AccessDenied", "rejected"],
    [404, "NoSuchBucket", "rejected"],
    [404, "kms:KeyNotFound", "rejected"],
  ] as const)("%d %s is %s for every call", async (status, code, failure) => {
    using s3 = new MockS3();
    using client = new Client(s3);
    const { bucket } = client;
    s3.intercept = () => s3Error(status, code, "details");
    const calls = [
      bucket.put("a", bytes),
      bucket.get("a", 9),
      bucket.getRange("a", 0, 1),
      bucket.head("a"),
      bucket.delete("a"),
      bucket.list("", firstPage),
    ];
    const expected = { failure, reason: `${status} ${code}`.trim() };
    expect(await Promise.all(calls)).toEqual(calls.map(() => expected));
  });

  test("a redirect is not followed", async () => {
    using s3 = new MockS3();
    using other = new MockS3();
    using client = new Client(s3);
    const headers = { location: `${other.endpoint}/bucket/a`, "x-amz-bucket-region": "eu-west-1" };
    s3.intercept = () => new Response("", { status: 301, headers });
    const reason = "301 (the bucket is in the region eu-west-1)";
    expect(await client.bucket.get("a", 9)).toEqual({ failure: "rejected", reason });
    expect(other.requests).toEqual([]);
  });

  test.each([
    ["AuthorizationHeaderMalformed", " (the bucket is in the region eu-west-1)"],
    ["XMinioInvalidObjectName", ""],
  ])("the error %s names the bucket's region only if that may be the cause", async (code, hint) => {
    using s3 = new MockS3();
    using client = new Client(s3);
    const init = { status: 400, headers: { "x-amz-bucket-region": "eu-west-1" } };
    s3.intercept = () => new Response(`<Error><Code>${code}</Code></Error>`, init);
    const reason = `400 ${code}${hint}`;
    expect(await client.bucket.get("a", 9)).toEqual({ failure: "rejected", reason });
  });

  test("the bucket's region is also read from the error's body", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    const xml = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>garage</Region></Error>";
    s3.intercept = () => new Response(xml, { status: 400 });
    const reason = "400 AuthorizationHeaderMalformed (the bucket is in the region garage)";
    expect(await client.bucket.get("a", 9)).toEqual({ failure: "rejected", reason });
  });

  test("a short body, another range and an incomplete listing count as an outage", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    for (const [range, length] of [
      ["10-19/100", 5],
      ["11-20/100", 10],
    ] as const) {
      const headers = { "content-range": `bytes ${range}` };
      s3.intercept = () => new Response(bytes.slice(0, length), { status: 206, headers });
      expect(await client.bucket.getRange("a", 10, 10)).toMatchObject({ failure: "unreachable" });
    }
    for (const xml of [
      "",
      "<html></html>",
      "<ListBucketResult><Contents>",
      "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
    ]) {
      s3.intercept = () => new Response(xml);
      expect(await client.bucket.list("", firstPage)).toMatchObject({ failure: "unreachable" });
    }
  });

  test("a listing may have attributes, CDATA and whitespace", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    const contents =
      '<Contents id="1">\n<Key id="2"><![CDATA[007]]></Key><Size>1</Size></Contents>';
    s3.intercept = () =>
      new Response(`\n<?xml version="1.0"?><ListBucketResult>${contents}</ListBucketResult>`);
    expect(await client.bucket.list("", firstPage)).toMatchObject({
      objects: [{ key: "007", size: 1 }],
    });
  });

  test("a listing without URL encoding has its XML entities decoded", async () => {
    using s3 = new MockS3();
    using client = new Client(s3);
    const contents = "<Contents><Key>a&amp;&#34;&#x3C;+%41</Key><Size>1</Size></Contents>";
    s3.intercept = () => new Response(`<ListBucketResult>${contents}</ListBucketResult>`);
    expect(await client.bucket.list("", firstPage)).toMatchObject({
      objects: [{ key: 'a&"<+%41' }],
    });
  });

  test("a listing that times out gets more time, unless all requests time out", async () => {
    using s3 = new MockS3();
    using client = new Client(s3, {}, 250);
    const slow = async (): Promise<Response> => {
      await Bun.sleep(300);
      return new Response("<ListBucketResult/>");
    };
    s3.intercept = slow;
    expect(await client.bucket.list("a/", firstPage)).toEqual(timedOut);
    s3.intercept = ({ url }) => (url.searchParams.has("prefix") ? slow() : null);
    expect(await client.bucket.list("a/", firstPage)).toEqual(timedOut);
    expect(await client.bucket.list("a/", firstPage)).toMatchObject({ objects: [] });
  });

  test.each([
    ["a read of a small file", "small"],
    ["a fast download", "large"],
  ])("an upload that has timed out keeps its longer deadline after %s", async (_, key) => {
    using s3 = new MockS3();
    using client = new Client(s3, {}, 250);
    using deadlines = spyOn(HttpRequests.prototype, "send");
    const large = new Uint8Array(2 ** 20);
    const deadlineOfUpload = async (): Promise<number | undefined> => {
      await client.bucket.put("upload", large);
      return deadlines.mock.lastCall?.[0].timeoutMillis;
    };
    s3.objects.set("small", bytes).set("large", large);
    s3.intercept = () => {
      client.nowMillis++;
      return null;
    };
    deadlines.mockResolvedValueOnce(timedOut);
    expect(await deadlineOfUpload()).toBe(1250);
    expect(await client.bucket.get(key, 4 * large.length)).toBeInstanceOf(Uint8Array);
    expect(await deadlineOfUpload()).toBe(2250);
    expect(await deadlineOfUpload()).toBe(1250);
  });

  test("a download that has timed out keeps its longer deadline after a read of a small file", async () => {
    using s3 = new MockS3();
    using client = new Client(s3, {}, 250);
    using deadlines = spyOn(HttpRequests.prototype, "send");
    s3.objects.set("small", bytes);
    s3.intercept = () => {
      client.nowMillis++;
      return null;
    };
    deadlines.mockResolvedValueOnce(timedOut);
    await client.bucket.getRange("large", 0, 2 ** 20);
    expect(await client.bucket.get("small", 2 ** 22)).toEqual(bytes);
    await client.bucket.getRange("large", 0, 2 ** 20);
    expect(deadlines.mock.lastCall?.[0].timeoutMillis).toBe(2250);
  });

  test("a response that never ends is cut off by the size limit or the deadline", async () => {
    using s3 = new MockS3();
    using patient = new Client(s3);
    using impatient = new Client(s3, {}, 50);
    s3.intercept = () =>
      new Response(new ReadableStream({ start: (body) => body.enqueue(bytes.slice()) }));
    expect(await patient.bucket.get("a", 50)).toMatchObject({ failure: "rejected" });
    expect(await impatient.bucket.get("a", 500)).toEqual({
      failure: "unreachable",
      reason: "the request timed out",
    });
  });
});

describe("HTTPS", () => {
  function trusting(s3: MockS3, authorities: string): Client {
    const client = new Client(s3, { authorityFile: "/ca.pem" });
    client.files.set("/ca.pem", authorities);
    return client;
  }

  test("requests reuse one connection, also after an error response", async () => {
    using s3 = new MockS3(server);
    using client = trusting(s3, authority);
    for (let round = 0; round < 5; round++) {
      expect(await client.bucket.put("a", bytes)).toBeNull();
      expect(await client.bucket.getRange("a", 1, 2)).toEqual(bytes.slice(1, 3));
      expect(await client.bucket.head("a")).toMatchObject({ size: 100 });
      expect(await client.bucket.head("b")).toMatchObject({ failure: "missing" });
    }
    expect(s3.connections.size).toBe(1);
  });

  test.skipIf(lacks("127.0.0.2"))("a certificate for another name gets no request", async () => {
    using s3 = new MockS3(server, "127.0.0.2");
    using client = trusting(s3, authority);
    for (let round = 0; round < 2; round++) {
      expect((await client.bucket.delete("a"))?.reason).toMatch(/^x509: .*not 127\.0\.0\.2/);
    }
    expect(s3.requests).toEqual([]);
  });

  test("an open connection serves neither a client with another CA, nor its own after a reload", async () => {
    using s3 = new MockS3(server);
    using client = trusting(s3, authority);
    using other = trusting(s3, stranger.certificate);
    expect(await client.bucket.delete("a")).toBeNull();
    expect(await other.bucket.delete("a")).toMatchObject({
      failure: "unreachable",
      reason: expect.stringContaining("AWS_CA_BUNDLE"),
    });
    client.files.set("/ca.pem", stranger.certificate);
    client.settings = { ...client.settings };
    expect(await client.bucket.delete("a")).toMatchObject({ failure: "unreachable" });
    expect(s3.requests).toHaveLength(1);
  });

  test("AWS_CA_BUNDLE applies unless the configuration names a file, and must not be empty", async () => {
    using s3 = new MockS3(server);
    using client = new Client(s3);
    client.environment["AWS_CA_BUNDLE"] = "/bundle.pem";
    client.files.set("/bundle.pem", "").set("/ca.pem", stranger.certificate);
    const reason = "/bundle.pem contains no CA certificate";
    expect(await client.bucket.delete("a")).toEqual({ failure: "rejected", reason });
    client.files.set("/bundle.pem", authority);
    expect(await client.bucket.delete("a")).toBeNull();
    client.settings = { ...client.settings, authorityFile: "/ca.pem" };
    expect(await client.bucket.delete("a")).toMatchObject({ failure: "unreachable" });
  });

  test("an HTTPS endpoint is verified against the CA file", async () => {
    using s3 = new MockS3(server);
    using client = new Client(s3);
    expect(await client.bucket.put("a", bytes)).toMatchObject({ failure: "unreachable" });
    client.settings = { ...client.settings, authorityFile: "/ca.pem" };
    expect(await client.bucket.put("a", bytes)).toEqual({
      failure: "rejected",
      reason: "open /ca.pem: no such file",
    });
    client.files.set("/ca.pem", authority);
    expect(await client.bucket.put("a", bytes)).toBeNull();
  });
});

describe("credentials", () => {
  const signerOf = (s3: MockS3): string | undefined =>
    /Credential=([^/]+)/.exec(s3.requests.at(-1)?.headers.get("authorization") ?? "")?.[1];

  test("the configuration takes precedence over the variables, and may change", async () => {
    using s3 = new MockS3();
    using client = new Client(s3, { keys: null });
    const reason = "403 SignatureDoesNotMatch (no credentials are configured)";
    expect(await client.bucket.delete("a")).toEqual({ failure: "rejected", reason });
    s3.secrets.set("env-id", "env-secret");
    client.environment["AWS_ACCESS_KEY_ID"] = "env-id";
    client.environment["AWS_SECRET_ACCESS_KEY"] = "env-secret";
    client.environment["AWS_SESSION_TOKEN"] = "env-token";
    expect(await client.bucket.delete("a")).toBeNull();
    expect(s3.requests.at(-1)?.headers.get("x-amz-security-token")).toBe("env-token");
    client.settings = { ...client.settings, keys };
    expect(await client.bucket.delete("a")).toBeNull();
    expect(signerOf(s3)).toBe("test-id");
  });

  test("no failure quotes a credential", async () => {
    using s3 = new MockS3();
    using client = new Client(s3, { keys: { ...keys, secretAccessKey: "wrong" } });
    expect(await client.bucket.delete("a")).toEqual({
      failure: "rejected",
      reason: "403 SignatureDoesNotMatch",
    });
    client.settings = { ...client.settings, keys: { ...keys, sessionToken: "two\nlines" } };
    const reason = "the endpoint or the credentials are malformed";
    expect(await client.bucket.delete("a")).toEqual({ failure: "rejected", reason });
  });

  /** Makes `sts` issue keys for an hour, whose ID is the token that they were requested with. */
  function withRole(s3: MockS3, sts: MockS3): Client {
    const client = new Client(s3, { keys: null, stsEndpoint: sts.endpoint });
    client.environment["AWS_ROLE_ARN"] = "arn:role";
    client.environment["AWS_WEB_IDENTITY_TOKEN_FILE"] = "/token";
    client.files.set("/token", "first\n");
    sts.intercept = ({ body }) => {
      const form = new URLSearchParams(Buffer.from(body).toString());
      const id = form.get("WebIdentityToken") ?? "";
      if (
        form.get("Action") !== "AssumeRoleWithWebIdentity" ||
        form.get("RoleArn") !== "arn:role" ||
        id === "bad"
      ) {
        return s3Error(400, "InvalidIdentityToken", id);
      }
      s3.secrets.set(id, "temporary");
      const end = new Date(client.nowMillis + 3_600_000).toISOString();
      return new Response(
        `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>${id}</AccessKeyId><SecretAccessKey>temporary</SecretAccessKey><SessionToken>t</SessionToken><Expiration>${end}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
      );
    };
    return client;
  }

  test("a configuration file's keys and region sign the requests", async () => {
    using s3 = new MockS3();
    const text =
      "access_key_id: test-id, secret_access_key: test-secret, session_token: t, region: eu-west-1";
    using client = new Client(s3, configured(s3, text));
    expect(await client.bucket.put("a", bytes)).toBeNull();
    expect([...s3.objects.keys()]).toEqual(["p/a"]);
    expect(s3.requests[0]?.headers.get("authorization")).toContain("/eu-west-1/s3/");
    expect(s3.requests[0]?.headers.get("x-amz-security-token")).toBe("t");
  });

  test("a configuration file's role takes precedence over keys in the variables", async () => {
    using s3 = new MockS3();
    using sts = new MockS3();
    using client = withRole(s3, sts);
    const text = `role_arn: "arn:role", web_identity_token_file: "/own", sts_endpoint: "${sts.endpoint}"`;
    client.settings = configured(s3, text);
    client.environment["AWS_ACCESS_KEY_ID"] = "test-id";
    client.environment["AWS_SECRET_ACCESS_KEY"] = "test-secret";
    client.files.set("/own", "own");
    expect(await client.bucket.delete("a")).toBeNull();
    expect(signerOf(s3)).toBe("own");
  });

  test("temporary keys are requested once, and renewed with the current token before they expire", async () => {
    using s3 = new MockS3();
    using sts = new MockS3();
    using client = withRole(s3, sts);
    expect(await Promise.all([client.bucket.delete("a"), client.bucket.delete("b")])).toEqual([
      null,
      null,
    ]);
    expect([signerOf(s3), sts.requests.length]).toEqual(["first", 1]);
    client.files.set("/token", "second");
    client.nowMillis += 31 * 60_000;
    expect(await client.bucket.delete("a")).toBeNull();
    expect(signerOf(s3)).toBe("first");
    for (let requests = 0; requests < 10_000 && signerOf(s3) === "first"; requests++) {
      expect(await client.bucket.delete("a")).toBeNull();
    }
    expect([signerOf(s3), sts.requests.length]).toEqual(["second", 2]);
  });

  test("keys that S3 reports as expired are replaced, and a refusal by STS is reported without the token", async () => {
    using s3 = new MockS3();
    using sts = new MockS3();
    using client = withRole(s3, sts);
    s3.intercept = () => s3Error(400, "ExpiredToken");
    expect(await client.bucket.delete("a")).toMatchObject({ failure: "unreachable" });
    s3.intercept = () => null;
    client.files.set("/token", "bad");
    client.nowMillis += 1000;
    const reason = "cannot assume the role arn:role: 400 InvalidIdentityToken";
    expect(await client.bucket.delete("a")).toEqual({ failure: "rejected", reason });
    client.files.set("/token", "third");
    client.nowMillis += 1000;
    expect(await client.bucket.delete("a")).toBeNull();
    expect(signerOf(s3)).toBe("third");
  });

  /** The response of an agent or of the metadata service, with keys for an hour. */
  function issued(s3: MockS3, client: Client, id: string): Response {
    s3.secrets.set(id, "temporary");
    const Expiration = new Date(client.nowMillis + 3_600_000).toISOString();
    return Response.json({ AccessKeyId: id, SecretAccessKey: "temporary", Token: "t", Expiration });
  }

  test("a container's agent issues keys for its token, and for the current token file", async () => {
    using s3 = new MockS3();
    using agent = new MockS3();
    using client = new Client(s3, { keys: null });
    using fetching = spyOn(globalThis, "fetch");
    agent.intercept = ({ headers }) => issued(s3, client, headers.get("authorization") ?? "none");
    client.environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = `${agent.endpoint}/v1/credentials`;
    const signer = async (): Promise<unknown> => (await client.bucket.delete("a")) ?? signerOf(s3);
    expect(await signer()).toBe("none");
    expect(fetching.mock.calls[0]?.[1]).toMatchObject({ proxy: false, redirect: "manual" });
    client.environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = "fixed";
    expect(await signer()).toBe("fixed");
    client.environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = "/token";
    client.files.set("/token", "first\n");
    expect(await signer()).toBe("first");
    client.files.set("/token", "second");
    expect(await signer()).toBe("first");
    client.nowMillis += 3_600_000;
    expect(await signer()).toBe("second");
    expect(agent.requests.map(({ url }) => url.pathname)).toEqual(Array(4).fill("/v1/credentials"));
    expect(s3.requests.at(-1)?.headers.get("x-amz-security-token")).toBe("t");
  });

  test.each([
    ["a", 200, "null", "unreachable", "the response contains no credentials"],
    ["a", 200, '{"AccessKeyId":1', "unreachable", "the response contains no credentials"],
    ["a", 403, "secret", "rejected", "403"],
    ["a", 500, "secret", "unreachable", "500"],
    ["two\nlines", 200, "", "rejected", "the token is malformed"],
  ] as const)(
    "a failure of the agent is reported (%#)",
    async (token, status, body, failure, why) => {
      using s3 = new MockS3();
      using agent = new MockS3();
      using client = new Client(s3, { keys: null });
      agent.intercept = () => new Response(body, { status });
      client.environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = agent.endpoint;
      client.environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = token;
      const reason = `cannot get the container's credentials: ${why}`;
      expect(await client.bucket.delete("a")).toEqual({ failure, reason });
      expect(s3.requests).toEqual([]);
    },
  );

  test("an instance profile is read only if it is configured, and only with a session token", async () => {
    using s3 = new MockS3();
    using metadata = new MockS3();
    using client = new Client(s3, { keys: null });
    const roles = "/latest/meta-data/iam/security-credentials/";
    let [issuesTokens, hasRole] = [false, false];
    metadata.intercept = ({ method, url: { pathname }, headers }) => {
      if (method === "PUT" && pathname === "/latest/api/token" && issuesTokens) {
        const status = headers.has("x-aws-ec2-metadata-token-ttl-seconds") ? 200 : 400;
        return new Response("session", { status });
      }
      if (headers.get("x-aws-ec2-metadata-token") !== "session") {
        return new Response("", { status: 403 });
      }
      return pathname === `${roles}nats`
        ? issued(s3, client, "instance")
        : new Response("nats\n", { status: hasRole && pathname === roles ? 200 : 404 });
    };
    client.environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = metadata.endpoint;
    expect((await client.bucket.delete("a"))?.reason).toEndWith("(no credentials are configured)");
    expect(metadata.requests).toEqual([]);
    const text = `instance_profile: true, instance_metadata_endpoint: "${metadata.endpoint}"`;
    client.settings = configured(s3, text);
    const next = async (): Promise<unknown> => {
      client.nowMillis += 1000;
      return (await client.bucket.delete("a"))?.reason ?? signerOf(s3);
    };
    expect(await next()).toBe("cannot get the instance profile's credentials: 403");
    expect(metadata.requests).toHaveLength(1);
    issuesTokens = true;
    expect(await next()).toEndWith("the instance has no IAM role");
    hasRole = true;
    expect([await next(), await next()]).toEqual(["instance", "instance"]);
    expect(metadata.requests).toHaveLength(6);
  });
});

test("addresses come from the configuration, the variables or the region", () => {
  const base = { ...defaultTieredStorageOptions, bucket: "b1" };
  const none = (): undefined => undefined;
  const variables = new Map([
    ["AWS_REGION", "eu-west-1"],
    ["AWS_ENDPOINT_URL_STS", "http://127.0.0.1:1"],
  ]);
  const some = (name: string): string | undefined => variables.get(name);
  expect(bucketUrl(base, some)).toBe("https://b1.s3.eu-west-1.amazonaws.com");
  expect(bucketUrl({ ...base, bucket: "b.1" }, none)).toBe(
    "https://s3.us-east-1.amazonaws.com/b.1",
  );
  const local = { ...base, endpoint: "http://localhost:9000" };
  expect(bucketUrl(local, some)).toBe("http://localhost:9000/b1");
  expect(bucketUrl({ ...local, addressing: "virtual_host" }, none)).toBe(
    "http://b1.localhost:9000",
  );
  expect(stsUrl({ ...base, region: "cn-north-1" }, none)).toBe(
    "https://sts.cn-north-1.amazonaws.com.cn",
  );
  expect(stsUrl(base, some)).toBe("http://127.0.0.1:1");
  expect(stsUrl({ ...base, stsEndpoint: "http://127.0.0.1:2" }, some)).toBe("http://127.0.0.1:2");
});
