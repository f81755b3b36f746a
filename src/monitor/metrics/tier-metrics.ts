// Defines the metrics of tiered streams.

import { millisPerSecond } from "../../base/time-units.ts";
import type { TierStatus } from "../../jetstream/public/status.ts";
import type { Columns } from "./exposition.ts";

export const tierColumns: Columns<TierStatus> = {
  local_bytes: ["Bytes of messages on this replica's disk", (one) => one.localBytes],
  index_bytes: ["Size of this replica's index of the objects", (one) => one.indexBytes],
  remote_bytes: [
    "Size of the stream's objects, which all replicas share",
    (one) => one.remoteBytes,
  ],
  objects: ["Objects of the stream", (one) => one.objects],
  lag_messages: ["Messages that are not uploaded yet", (one) => one.lagMessages],
  lag_bytes: ["Bytes of the messages that are not uploaded yet", (one) => one.lagBytes],
  lag_seconds: [
    "Age of the oldest message that is not uploaded yet",
    (one) => one.lagMillis / millisPerSecond,
  ],
  uploads: ["Objects that this server has uploaded", (one) => one.uploads, "counter"],
  uploaded_bytes: ["Bytes that this server has uploaded", (one) => one.uploadedBytes, "counter"],
  upload_errors: [
    "Uploads that failed or were paused by a limit",
    (one) => one.failures,
    "counter",
  ],
  downloads: ["Downloads by this server", (one) => one.reads.downloads, "counter"],
  downloaded_bytes: [
    "Bytes that this server has downloaded",
    (one) => one.reads.downloadedBytes,
    "counter",
  ],
  download_errors: ["Downloads that failed", (one) => one.reads.failedDownloads, "counter"],
  limit_reached: ["1 while max_remote_bytes pauses the uploads", (one) => Number(one.isAtLimit)],
  damaged_objects: ["Objects found missing or corrupt", (one) => one.reads.damaged.length],
  pending_erasures: ["Erased messages that an object still holds", (one) => one.pendingErasures],
  pending_deletions: [
    "Unused objects that may still be in the bucket",
    (one) => one.pendingDeletions,
  ],
};
