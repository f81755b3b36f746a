// Keeps a replica's copy of an archive's data key wrapped with its own server's key. The servers of
// a cluster rotate their keys at different times, so a replica cannot depend on the form in which
// the leader has wrapped it.

import { SealError, type SealerSource } from "../../../storage/crypto/sealing.ts";
import type { Archive } from "../../store/store-tier.ts";

export interface KeyedArchive {
  /** The given archive itself, unless its key had to be wrapped again. */
  readonly archive: Archive;
  /** Why this server cannot unwrap the key, or null. */
  readonly problem: string | null;
}

/** Wraps the archive's key with the server's `key` if it is wrapped with `prev_key`. */
export function withCurrentKey(sealers: SealerSource | null, archive: Archive): KeyedArchive {
  let current = archive;
  try {
    if (archive.wrappedKey.length > 0) {
      sealers?.sealerFor({
        context: archive.directory,
        compression: "none",
        savedKey: archive.wrappedKey,
        saveKey: (wrappedKey) => {
          current = { ...archive, wrappedKey };
        },
      });
    }
  } catch (failure) {
    if (!(failure instanceof SealError)) {
      throw failure;
    }
    return { archive, problem: failure.message };
  }
  return { archive: current, problem: null };
}

/**
 * Returns the form in which a replica stores the archive of a new epoch. An archive's data key
 * never changes once it has one.
 */
export function withOwnKey(
  sealers: SealerSource | null,
  archive: Archive,
  stored: Archive | null,
): KeyedArchive {
  const hasKey = stored?.directory === archive.directory && stored.wrappedKey.length > 0;
  const own = hasKey
    ? withCurrentKey(sealers, { ...archive, wrappedKey: stored.wrappedKey })
    : null;
  return own?.problem === null ? own : withCurrentKey(sealers, archive);
}
