// Reads and writes the files in which an owner of an archive saves its stream's durable consumers.
// They are stored next to the owner's manifest and are deleted with it. As with roots, no file is
// overwritten, and the one with the highest name is current.
//
// file: sealed fields | CRC-32C

import { concatBytes, equalBytes } from "../../../base/bytes.ts";
import { crc32c } from "../../../formats/crc32c.ts";
import { openedOrNull, type Sealer } from "../../../storage/crypto/sealing.ts";
import { bytes, decode, encode, list, record, text } from "../../codec.ts";
import type { Archive } from "../../store/store-tier.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";
import { type ManifestLocation, ownerPrefix } from "./manifest.ts";

export interface SavedConsumer {
  readonly name: string;
  /** In nanoseconds, as decimal digits. */
  readonly created: string;
  /** The consumer's configuration and state, as in a backup. */
  readonly record: Uint8Array;
}

/** Reads a running consumer's current state, without the deliveries after a sequence. */
export type ConsumerReading = (lastSequence: number) => SavedConsumer;

/** The limit on the saved consumers of one stream. */
export const maxConsumerFileBytes: number = 32 * 1024 * 1024;
/** How often a read starts again because the owner has replaced the file meanwhile. */
const maxConsumerFileReads = 5;
const checksumBytes = 4;
const nameDigits = 12;
const numbering = /^[0-9]{12}-[0-9]{12}$/;

/** The key is repeated, so that one file cannot stand in for another. */
const sealedFields = record({
  key: text(),
  consumers: list(
    record<SavedConsumer>({ name: text(), created: text(/^-?[0-9]{1,20}$/), record: bytes }),
  ),
});

function prefixOf(at: ManifestLocation): string {
  return `${ownerPrefix(at)}consumers-`;
}

export function consumerFileKey(archive: Archive, serial: number): string {
  const digits = [archive.epoch, serial].map((part) => String(part).padStart(nameDigits, "0"));
  return `${prefixOf(archive)}${digits.join("-")}`;
}

/** Returns the keys of an owner's files, the current one last. Rejects with BucketError. */
export async function consumerFileKeys(
  requests: BucketRequests,
  at: ManifestLocation,
): Promise<readonly string[]> {
  const keys: string[] = [];
  await requests.eachName(prefixOf(at), (rest) => {
    if (numbering.test(rest)) {
      keys.push(`${prefixOf(at)}${rest}`);
    }
  });
  return keys.sort();
}

/** Rejects with BucketError. */
export async function writeConsumerFile(
  requests: BucketRequests,
  key: string,
  sealer: Sealer,
  consumers: readonly SavedConsumer[],
): Promise<void> {
  const file = withChecksum(sealer.seal(encode(sealedFields, { key, consumers })));
  if (file.length > maxConsumerFileBytes) {
    throw new BucketError("cancelled", `they take more than ${maxConsumerFileBytes} bytes`);
  }
  await requests.put(key, file);
}

/** Returns no consumers if the owner has saved none. Rejects with BucketError. */
export async function readConsumers(
  requests: BucketRequests,
  at: ManifestLocation,
  sealer: Sealer,
): Promise<readonly SavedConsumer[]> {
  for (let reads = 1; ; reads++) {
    const current = async (): Promise<string | undefined> =>
      (await consumerFileKeys(requests, at)).at(-1);
    // A listing may be incomplete, or may run while the file is replaced.
    const key = (await current()) ?? (await current());
    try {
      return key === undefined ? [] : await readFile(requests, key, sealer);
    } catch (failure) {
      const isReplaced = failure instanceof BucketError && failure.code === "missing";
      if (!isReplaced || reads === maxConsumerFileReads) {
        throw failure;
      }
    }
  }
}

async function readFile(
  requests: BucketRequests,
  key: string,
  sealer: Sealer,
): Promise<readonly SavedConsumer[]> {
  const file = await requests.get(key, maxConsumerFileBytes);
  const sealed = file.subarray(0, -checksumBytes);
  const opened = equalBytes(file, withChecksum(sealed)) ? openedOrNull(sealer, sealed) : null;
  const fields = opened && decode(sealedFields, opened);
  if (fields?.key !== key) {
    throw new BucketError("damaged", `${key}, with the stream's consumers, is damaged`);
  }
  return fields.consumers;
}

function withChecksum(content: Uint8Array): Uint8Array {
  const file = concatBytes([content, new Uint8Array(checksumBytes)]);
  new DataView(file.buffer).setUint32(content.length, crc32c(content), true);
  return file;
}
