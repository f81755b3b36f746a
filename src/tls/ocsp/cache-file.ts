// Reads and writes the file of cached OCSP responses. It has the format of nats-server, so that
// known revocations survive a change of server in either direction.

import { concatBytes } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { goTime } from "../../formats/go-time.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import { S2StreamReader, S2StreamWriter } from "../../formats/s2-stream.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Host } from "../../ports/host.ts";
import type { OcspAssertion } from "../../ports/ocsp.ts";

export type CacheRow = readonly [fingerprint: string, record: JsonObject];

const fileName = "cache.json";
const writeBatchSize = 128;

export function recordOf(
  subject: string,
  response: Uint8Array,
  { status, nextUpdateMillis }: OcspAssertion,
  nowNanos: bigint,
  s2: S2Codec,
): JsonObject {
  const chunks: Uint8Array[] = [];
  const writer = new S2StreamWriter((chunk) => chunks.push(chunk.slice()), s2);
  writer.write(response);
  writer.flush();
  return {
    subject,
    cached_at: goTime(nowNanos),
    resp_status: status,
    ...(nextUpdateMillis !== null && {
      resp_expires: goTime(BigInt(nextUpdateMillis) * 1_000_000n),
    }),
    resp: concatBytes(chunks).toBase64(),
  };
}

/** Returns no bytes if the record is damaged. */
export function responseIn(record: JsonObject, s2: S2Codec): Uint8Array {
  const chunks: Uint8Array[] = [];
  try {
    const reader = new S2StreamReader((chunk) => chunks.push(chunk), s2);
    reader.write(Uint8Array.fromBase64(String(record["resp"])));
    return concatBytes(chunks);
  } catch {
    return new Uint8Array(0);
  }
}

/** Throws if the file exists and cannot be read. */
export function readCacheFile(disk: Disk, directory: string): readonly CacheRow[] {
  const path = `${directory}/${fileName}`;
  if (!disk.exists(path)) {
    return [];
  }
  const parsed = parseJsonObject(disk.readText(path));
  if (!parsed.ok) {
    throw new Error(`${path} is damaged`);
  }
  return Object.entries(parsed.value).flatMap(([fingerprint, record]): CacheRow[] =>
    isJsonObject(record) ? [[fingerprint, record]] : [],
  );
}

/** Replaces the file atomically, and writes one batch of rows in each turn. */
export async function writeCacheFile(
  { disk, timers, random }: Pick<Host, "disk" | "timers" | "random">,
  directory: string,
  rows: readonly CacheRow[],
): Promise<void> {
  // Servers with the same working directory share the default location.
  const temporary = `${directory}/ocsprc-${random.bytes(8).toHex()}`;
  disk.makeDirectory(directory);
  using file = disk.openFile(temporary, "create");
  try {
    let position = 0;
    for (const text of piecesOf(rows)) {
      const bytes = utf8Bytes(text);
      file.write(bytes, 0, bytes.length, position);
      position += bytes.length;
      await new Promise<void>((resolve) => timers.after(0, resolve));
    }
    await new Promise<void>((resolve, reject) => {
      file.sync((failure) => (failure === null ? resolve() : reject(failure)));
    });
    disk.rename(temporary, `${directory}/${fileName}`);
  } catch (failure) {
    disk.remove(temporary);
    throw failure;
  }
}

function* piecesOf(rows: readonly CacheRow[]): Generator<string> {
  yield "{";
  for (let start = 0; start < rows.length; start += writeBatchSize) {
    const lines = rows
      .slice(start, start + writeBatchSize)
      .map(([fingerprint, record]) => `\n${JSON.stringify(fingerprint)}:${JSON.stringify(record)}`);
    yield `${start === 0 ? "" : ","}${lines.join(",")}`;
  }
  yield "\n}\n";
}
