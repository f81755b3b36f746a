// Serves the few S3 requests of tiered storage on loopback, for benchmarks. It keeps the objects in
// files, and verifies neither signatures nor checksums. `GET /control?delay=MILLIS` sets the delay
// of every later request, and returns the counters.
//
//   bun bench/features/object-server.ts PORT DIRECTORY

import { rmSync } from "node:fs";
import { join } from "node:path";

export interface ObjectCounters {
  /** Requests that read an object of messages, or a part of one. */
  readonly downloads: number;
  readonly objects: number;
}

const [port = "0", directory = "."] = process.argv.slice(2);
const sizes: Map<string, number> = new Map();
let delayMillis = 0;
let downloads = 0;

function list(query: URLSearchParams): Response {
  const prefix = query.get("prefix") ?? "";
  const keys = [...sizes.keys()].filter((key) => key.startsWith(prefix)).sort();
  const entries = keys.map((key) => {
    const end = query.has("delimiter") ? key.indexOf("/", prefix.length) : -1;
    return end < 0
      ? `<Contents><Key>${key}</Key><Size>${sizes.get(key)}</Size></Contents>`
      : `<CommonPrefixes><Prefix>${key.slice(0, end + 1)}</Prefix></CommonPrefixes>`;
  });
  const body = `<IsTruncated>false</IsTruncated>${[...new Set(entries)].join("")}`;
  return new Response(`<ListBucketResult>${body}</ListBucketResult>`);
}

async function serve(request: Request, key: string): Promise<Response> {
  const { method, headers } = request;
  const path = join(directory, encodeURIComponent(key));
  if (method === "PUT") {
    sizes.set(key, await Bun.write(path, await request.bytes()));
    const crc = headers.get("x-amz-checksum-crc32");
    return new Response("", { headers: crc === null ? {} : { "x-amz-checksum-crc32": crc } });
  }
  if (method === "DELETE") {
    sizes.delete(key);
    rmSync(path, { force: true });
    return new Response(null, { status: 204 });
  }
  const size = sizes.get(key);
  if (size === undefined) {
    return new Response("<Error><Code>NoSuchKey</Code></Error>", { status: 404 });
  }
  downloads += method === "GET" && key.includes("/objects/") ? 1 : 0;
  const range = /^bytes=(\d+)-(\d+)$/.exec(headers.get("range") ?? "");
  if (range === null) {
    return new Response(Bun.file(path));
  }
  const [first, last] = [Number(range[1]), Number(range[2])];
  const part = await Bun.file(path)
    .slice(first, last + 1)
    .bytes();
  return new Response(part, {
    status: 206,
    headers: { "content-range": `bytes ${first}-${last}/${size}` },
  });
}

Bun.serve({
  hostname: "127.0.0.1",
  port: Number(port),
  fetch: async (request) => {
    const { pathname, searchParams } = new URL(request.url);
    if (pathname === "/control") {
      delayMillis = Number(searchParams.get("delay") ?? delayMillis);
      const objects = [...sizes.keys()].filter((one) => one.includes("/objects/")).length;
      return Response.json({ downloads, objects } satisfies ObjectCounters);
    }
    await Bun.sleep(delayMillis);
    const key = decodeURIComponent(pathname).split("/").slice(2).join("/");
    return key === "" ? list(searchParams) : await serve(request, key);
  },
});
