// Checks the free space and the speed of the volume that contains this server's store.

import { friendlyBytes } from "../../config/syntax/quantity.ts";
import type { AsideSize, StoresStatus } from "../../jetstream/public/status.ts";
import type { DiskSpace } from "../../ports/disk.ts";
import type { Fitness } from "../../replication/fitness.ts";
import type { Finding } from "./diagnostic.ts";

const almostFullPercent = 95;
const fullBytes = 1024 * 1024;
/**
 * With less free space than this, the volume is taken to be the reason why JetStream has stopped
 * writing.
 */
const stoppingBytes = 64 * 1024 * 1024;

/** Less set-aside data than this takes no space worth an alert. */
const minWarnedAsideBytes = 1024 * 1024;

/** The thresholds for a slow and a hung disk apply even if no other server has a better disk. */
const slowSyncMillis = 500;
const hungMillis = 3000;

/** `disk` compares the server with the others of its cluster. */
export function* checkDiskSpeed({
  disk,
  waitMillis,
  syncMillis,
}: Omit<Fitness, "unreached" | "bucket">): Iterable<Finding> {
  const about = {
    check: "disk_slow",
    subject: "disk",
    advice:
      "check the volume (dmesg, iostat, its IOPS limit) and the other programs that use it; the server recovers without a restart when the disk does, or can be replaced",
  } as const;
  if (
    waitMillis >= (disk === "stalled" ? slowSyncMillis : hungMillis) &&
    waitMillis > 2 * syncMillis
  ) {
    yield {
      ...about,
      severity: "error",
      problem: `the disk hangs: no sync has completed for ${waitMillis} ms`,
    };
  } else if (disk === "slow" || disk === "stalled" || syncMillis >= slowSyncMillis) {
    const effect =
      disk === "ok"
        ? ""
        : ", and the server avoids leaderships until they have been as fast as the others' for a while";
    yield {
      ...about,
      severity: "warning",
      problem: `the disk has been slow: its syncs take ${syncMillis} ms${effect}`,
    };
  }
}

export function* checkDiskSpace(
  { free, total }: DiskSpace,
  isStopped: boolean,
  budget?: StoresStatus["space"],
): Iterable<Finding> {
  const about = { check: "disk_space", subject: "disk" } as const;
  const percent = Math.round(100 * (1 - free / total));
  const isFull = free < (isStopped ? stoppingBytes : fullBytes);
  if (budget?.isFull === true && !isStopped) {
    yield {
      ...about,
      severity: "error",
      problem: `the disk of the store is full except for its reserve of ${friendlyBytes(budget.reserveBytes)}: this server stores no new messages`,
      advice:
        "drain, purge or delete streams, lower their limits, or enlarge the volume; publishing then resumes by itself",
    };
  } else if (total > 0 && (isFull || percent >= almostFullPercent || budget?.isLow === true)) {
    const effect = isStopped
      ? "JetStream has stopped writing"
      : "JetStream rejects publishes when only its reserve is left";
    yield {
      ...about,
      severity: isFull ? "error" : "warning",
      problem: `the disk of the store is ${percent}% full, with ${friendlyBytes(free)} of ${friendlyBytes(total)} free: ${effect}`,
      advice: isStopped
        ? "free some space on the volume or enlarge it; JetStream then resumes by itself"
        : "free some space on the volume or enlarge it, or tighten the limits of the largest streams (max_age, max_bytes)",
    };
  }
}

export function* checkAsideData({ directory, bytes }: AsideSize): Iterable<Finding> {
  if (bytes > 0) {
    yield {
      check: "set_aside",
      severity: bytes < minWarnedAsideBytes ? "note" : "warning",
      subject: "disk",
      problem: `${friendlyBytes(bytes)} of data that the cluster no longer uses are set aside in ${directory}`,
      advice: `it does not expire; unless you need those messages, delete ${directory}, which is safe while the server runs`,
    };
  }
}
