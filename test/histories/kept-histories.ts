// Saves the outcome of a history in data/, with the stores that it left, and reads it again. Each
// archive is compressed JSON.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { KeptStore } from "../support/nats-stores/kept-stores.ts";
import type { Outcome } from "./history.ts";

const directory: string = join(import.meta.dir, "data");
const extension = ".json.gz";

export function keptHistories(): string[] {
  return readdirSync(directory)
    .map((name) => name.slice(0, -extension.length))
    .sort();
}

/** `stores` is the directory that has the store of each server. */
export function keepHistory(name: string, outcome: Outcome, stores: string): void {
  const paths = [...new Bun.Glob("**").scanSync({ cwd: stores, dot: true })];
  const files = Object.fromEntries(
    paths.map((path) => [path, readFileSync(join(stores, path), "latin1")]),
  );
  const text = JSON.stringify({ ...outcome, files }, (_, value) =>
    value instanceof Uint8Array ? { base64: value.toBase64() } : value,
  );
  writeFileSync(join(directory, name + extension), Bun.gzipSync(text, { level: 9 }));
}

export function readKeptHistory(name: string): Outcome & KeptStore {
  const bytes = Bun.gunzipSync(readFileSync(join(directory, name + extension)));
  return JSON.parse(Buffer.from(bytes).toString(), (_, value) =>
    typeof value?.base64 === "string" ? Uint8Array.fromBase64(value.base64) : value,
  );
}
