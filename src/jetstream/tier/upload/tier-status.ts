// Defines the status of a tiered stream's replica, and its forms in stream info and in the
// monitoring endpoints. Reading it never makes a request to the object store.

import { tierStatusPrefix } from "../../../formats/extension-keys.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { RemoteReadStatus } from "../../store/store-tier.ts";

/** Counted since the stream was opened on this server. */
export interface UploadCounts {
  uploads: number;
  uploadedBytes: number;
  /** How many of the uploads replaced objects. */
  rewrites: number;
  failures: number;
}

export interface OtherCopy {
  readonly owner: string;
  /** A clause that can follow the stream's name. */
  readonly problem: string;
}

export interface TierStatus extends Readonly<UploadCounts> {
  /** Whether this server is the stream's uploader. */
  readonly isUploading: boolean;
  /**
   * The bytes of the messages that this replica has on its disk. Uploaded messages count here too
   * while they have a local copy.
   */
  readonly localBytes: number;
  /** The size of this replica's index files. */
  readonly indexBytes: number;
  /** The size and number of the stream's objects. */
  readonly remoteBytes: number;
  readonly objects: number;
  readonly uploadedSequence: number;
  /** The messages that are not uploaded yet, their size, and the age of the oldest one. */
  readonly lagMessages: number;
  readonly lagBytes: number;
  readonly lagMillis: number;
  /** Erased messages that an object still contains. */
  readonly pendingErasures: number;
  /** Unused objects that may still be in the bucket. Only the uploader knows them. */
  readonly pendingDeletions: number;
  /**
   * Unused objects that stay in the bucket until `deletion_delay` has passed. Only the uploader
   * knows them.
   */
  readonly retiredObjects: number;
  /** Why the bucket has refused to delete objects, or null. */
  readonly deletionProblem: string | null;
  /** Why uploads or deletions in the bucket are failing now; null if they are not. */
  readonly problem: string | null;
  /** Whether `problem` is a limit on remote bytes. */
  readonly isAtLimit: boolean;
  readonly reads: RemoteReadStatus;
  /**
   * The copies in the bucket that contain another history of the stream. Only the uploader knows
   * them.
   */
  readonly otherCopies: readonly OtherCopy[];
}

/** Errors and pending work are omitted while there are none. */
export function tierStatusJson(status: TierStatus): Record<string, number | string | undefined> {
  return {
    local_bytes: status.localBytes,
    index_bytes: status.indexBytes,
    remote_bytes: status.remoteBytes,
    objects: status.objects,
    uploaded_seq: status.uploadedSequence,
    lag_messages: status.lagMessages,
    lag_bytes: status.lagBytes,
    lag_seconds: Math.floor(status.lagMillis / 1000),
    pending_erasures: omitEmpty(status.pendingErasures),
    pending_deletions: omitEmpty(status.pendingDeletions),
    retired_objects: omitEmpty(status.retiredObjects),
    damaged_objects: omitEmpty(status.reads.damaged.length),
    other_copies: omitEmpty(status.otherCopies.map(({ owner }) => owner).join(",")),
    upload_error: status.problem ?? undefined,
    deletion_error: status.deletionProblem ?? undefined,
    download_error: status.reads.error ?? undefined,
  };
}

/**
 * Converts the fields of `tiered_storage` to metadata, which also reaches clients that drop unknown
 * fields.
 */
export function tierStatusMetadata(json: object): Readonly<Record<string, string>> {
  return Object.fromEntries(
    Object.entries(json).flatMap(([name, value]) =>
      value === undefined ? [] : [[tierStatusPrefix + name, String(value)]],
    ),
  );
}
