// Serves a small part of the S3 API on a loopback port: one bucket, with signatures, checksums,
// ranges and paged listings.

import { createHash, createHmac } from "node:crypto";

export interface MockRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: Headers;
  body: Uint8Array;
}

export function s3Error(status: number, code: string, message = ""): Response {
  return new Response(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`, {
    status,
  });
}

function escaped(text: string): string {
  return Array.from(Buffer.from(text), (byte) => {
    const sign = String.fromCharCode(byte);
    return /[\w.~-]/.test(sign) ? sign : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }).join("");
}

export class MockS3 implements Disposable {
  readonly objects: Map<string, Uint8Array> = new Map();
  readonly requests: MockRequest[] = [];
  /** The secret of each access key ID. */
  readonly secrets: Map<string, string> = new Map([["test-id", "test-secret"]]);
  /** The client port of each connection that has sent a request. */
  readonly connections: Set<number | undefined> = new Set();
  pageSize = 2;
  verifiesCrc = true;
  supportsRanges = true;
  rangeStatus = 206;
  /** A response that it returns replaces the normal one. */
  intercept: (request: MockRequest) => Response | Promise<Response> | null = () => null;
  readonly endpoint: string;
  readonly #server: Bun.Server<undefined>;

  constructor(
    tls?: { readonly certificate: string; readonly key: string },
    hostname = "127.0.0.1",
  ) {
    this.#server = Bun.serve({
      hostname,
      port: 0,
      ...(tls && { tls: { cert: tls.certificate, key: tls.key } }),
      fetch: async (incoming, server) => {
        this.connections.add(server.requestIP(incoming)?.port);
        const { method, headers } = incoming;
        const request = {
          method,
          headers,
          url: new URL(incoming.url),
          body: await incoming.bytes(),
        };
        this.requests.push(request);
        return this.intercept(request) ?? this.#serve(request);
      },
    });
    this.endpoint = `${tls ? "https" : "http"}://${hostname}:${this.#server.port}`;
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true);
  }

  #serve(request: MockRequest): Response {
    const { method, url, headers } = request;
    const [, bucket, ...path] = decodeURIComponent(url.pathname).split("/");
    const key = path.join("/");
    if (!this.#isSigned(request)) {
      return s3Error(403, "SignatureDoesNotMatch", headers.get("authorization") ?? "");
    }
    if (bucket !== "bucket") {
      return s3Error(404, "NoSuchBucket");
    }
    if (method === "PUT") {
      return this.#put(key, request);
    }
    if (method === "DELETE") {
      this.objects.delete(key);
      return new Response(null, { status: 204 });
    }
    return key === "" ? this.#list(url.searchParams) : this.#get(key, headers.get("range"));
  }

  #isSigned({ method, url, headers }: MockRequest): boolean {
    const form = /Credential=([^/]+)\/([^,]+), SignedHeaders=([^,]+), Signature=(\w+)/;
    const [, id = "", scope = "", names = "", signature] =
      form.exec(headers.get("authorization") ?? "") ?? [];
    const canonical = [
      method,
      decodeURIComponent(url.pathname).split("/").map(escaped).join("/"),
      [...url.searchParams]
        .map((pair) => pair.map(escaped).join("="))
        .sort()
        .join("&"),
      names
        .split(";")
        .map((name) => `${name}:${name && headers.get(name)}\n`)
        .join(""),
      names,
      headers.get("x-amz-content-sha256"),
    ].join("\n");
    const digest = createHash("sha256").update(canonical).digest("hex");
    const signed = ["AWS4-HMAC-SHA256", headers.get("x-amz-date"), scope, digest].join("\n");
    let key = Buffer.from(`AWS4${this.secrets.get(id)}`);
    for (const part of [...scope.split("/"), signed]) {
      key = createHmac("sha256", key).update(part).digest();
    }
    return key.toString("hex") === signature;
  }

  #put(key: string, { headers, body }: MockRequest): Response {
    const crc = Buffer.alloc(4);
    crc.writeUInt32BE(Bun.hash.crc32(body));
    const sentCrc = this.verifiesCrc ? headers.get("x-amz-checksum-crc32") : null;
    const sentMd5 = headers.get("content-md5");
    if (
      (sentCrc !== null && sentCrc !== crc.toString("base64")) ||
      (sentMd5 !== null && sentMd5 !== createHash("md5").update(body).digest("base64"))
    ) {
      return s3Error(400, "BadDigest");
    }
    this.objects.set(key, body);
    return new Response("", {
      headers: sentCrc === null ? {} : { "x-amz-checksum-crc32": sentCrc },
    });
  }

  #get(key: string, range: string | null): Response {
    const bytes = this.objects.get(key);
    if (bytes === undefined) {
      return s3Error(404, "NoSuchKey");
    }
    if (range === null || !this.supportsRanges) {
      return new Response(bytes.slice());
    }
    const [first = 0, last = 0] = range.slice("bytes=".length).split("-").map(Number);
    const part = bytes.slice(first, last + 1);
    const headers = {
      "content-range": `bytes ${first}-${first + part.length - 1}/${bytes.length}`,
    };
    return part.length === 0
      ? s3Error(416, "InvalidRange")
      : new Response(part, { status: this.rangeStatus, headers });
  }

  #list(query: URLSearchParams): Response {
    const prefix = query.get("prefix") ?? "";
    const after = Buffer.from(query.get("continuation-token") ?? "", "base64").toString();
    const matching = [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
    const entries = matching.map((key) => {
      const end = query.has("delimiter") ? key.indexOf("/", prefix.length) : -1;
      return end < 0 ? key : key.slice(0, end + 1);
    });
    const rest = [...new Set(entries)].filter((entry) => entry > after);
    const page = rest.slice(0, this.pageSize);
    const elements = page.map((key) => {
      const [text, size] = [escaped(key).replaceAll("%20", "+"), this.objects.get(key)?.length];
      return size === undefined
        ? `<CommonPrefixes><Prefix>${text}</Prefix></CommonPrefixes>`
        : `<Contents><Key>${text}</Key><Size>${size}</Size></Contents>`;
    });
    const isTruncated = rest.length > page.length;
    const token = Buffer.from(page.at(-1) ?? "").toString("base64");
    return new Response(
      [
        '<?xml version="1.0"?>\n<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">',
        `<EncodingType>url</EncodingType><IsTruncated>${isTruncated}</IsTruncated>`,
        isTruncated ? `<NextContinuationToken>${token}</NextContinuationToken>` : "",
        ...elements,
        "</ListBucketResult>",
      ].join(""),
    );
  }
}
