// Defines sealing: the compression or encryption, or both, of data on its way to disk. A log seals
// whole frames of records through this interface, without knowing about ciphers, keys or codecs.

import type { Allocate } from "../../base/bytes.ts";
import { ServerError } from "../../base/server-error.ts";

/** Thrown for data that cannot be opened because it is damaged or was sealed with another key. */
export class SealError extends ServerError {}

export interface Sealer {
  /**
   * Returns the bytes to store in an allocated array, with `before` and `after` more bytes that the
   * caller must fill. They spare it a copy when it frames the data. The input is not retained.
   */
  seal(bytes: Uint8Array, before?: number, after?: number, allocate?: Allocate): Uint8Array;
  /**
   * Returns what `seal` was given, in an allocated array or as a part of the argument. Throws
   * SealError for bytes that it did not seal, unless it accepts plaintext: then it returns the
   * argument itself.
   */
  open(bytes: Uint8Array, allocate?: Allocate): Uint8Array;
}

/**
 * Describes the asset that needs a sealer. Each asset has its own key, which is stored with it in a
 * form that the source chooses.
 */
export interface SealRequest {
  /** The asset's permanent name: "account/stream" or "account/stream/consumer". */
  readonly context: string;
  readonly compression: "none" | "s2";
  /**
   * The data may predate the key, and nothing but failing to decrypt distinguishes it from sealed
   * data. Excludes compression.
   */
  readonly acceptsPlaintext?: boolean;
  /** The bytes that were passed to `saveKey` for this asset, or null if it has no key yet. */
  readonly savedKey: Uint8Array | null;
  /** Stores the wrapped key durably before returning. Throws DiskError. */
  saveKey(key: Uint8Array): void;
}

/**
 * Creates sealers; null means that data is stored unchanged. Throws SealError if the saved key
 * cannot be used.
 */
export interface SealerSource {
  sealerFor(request: SealRequest): Sealer | null;
}

/**
 * Returns the opened bytes in a buffer of their own, the bytes themselves if there is no sealer, or
 * null if they cannot be opened.
 */
export function openedOrNull(
  sealer: Pick<Sealer, "open"> | null,
  bytes: Uint8Array,
): Uint8Array | null {
  if (sealer === null) {
    return bytes;
  }
  const opened = tryOpen(sealer, bytes);
  if (opened === null) {
    return null;
  }
  const isOwn = opened.buffer !== bytes.buffer && opened.length === opened.buffer.byteLength;
  return isOwn ? opened : opened.slice();
}

/** Like `Sealer.open`, but returns null instead of throwing SealError. */
export function tryOpen(
  sealer: Pick<Sealer, "open">,
  bytes: Uint8Array,
  allocate?: Allocate,
): Uint8Array | null {
  try {
    return sealer.open(bytes, allocate);
  } catch (failure) {
    if (failure instanceof SealError) {
      return null;
    }
    throw failure;
  }
}
