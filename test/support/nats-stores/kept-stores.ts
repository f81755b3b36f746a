// Lists and unpacks the stores in data/, which real nats-servers wrote through write-store.ts. Each
// archive is compressed JSON with the content of every file, one character per byte, and what
// clients saw through nats-server.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { Json } from "./api-session.ts";
import type { Layout } from "./deployment.ts";

export const keptStores: Readonly<
  Record<string, Layout & { readonly signal: "SIGTERM" | "SIGKILL" }>
> = {
  "2.15": { servers: 1, signal: "SIGTERM" },
  "2.15-cluster": { servers: 3, signal: "SIGTERM" },
  "2.12-aes": { servers: 1, cipher: "aes", signal: "SIGTERM" },
  "2.10-chacha-killed": { servers: 1, cipher: "chacha", signal: "SIGKILL" },
};

export interface KeptStore {
  /** By path, which begins with the server's name. */
  readonly files: Readonly<Record<string, string>>;
  readonly view: Record<string, Json>;
}

export function archiveOf(name: string): string {
  return join(import.meta.dir, "data", `${name}.json.gz`);
}

export function readKeptStore(name: string): KeptStore {
  return JSON.parse(Buffer.from(Bun.gunzipSync(readFileSync(archiveOf(name)))).toString());
}

export function temporaryDirectory(): { readonly path: string } & Disposable {
  const path = mkdtempSync(join(tmpdir(), "midge-import-"));
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

export function unpack({ files }: KeptStore, root: string): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content, "latin1");
  }
}
