// Uploads the backlogs of the tiered streams when the server stops, within a time limit. The rest
// is uploaded after the next start, or by the next leader.

import { plural } from "../../../base/plural.ts";
import type { Log } from "../../../ports/log.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { StreamTiering } from "./stream-tiering.ts";

/** This is less than the ten seconds after which Docker kills a container. */
const maxFinalUploadMillis = 7000;

/** Returns null if there is nothing to wait for. Never rejects. */
export function uploadBeforeStop(
  streams: readonly StreamTiering[],
  { timers, log }: { readonly timers: Timers; readonly log: Log },
): Promise<void> | null {
  // A leader loses its quorum, and with it its uploader, if its followers stop at the same time.
  const led = new Set(streams.filter(({ status }) => status.isUploading));
  const uploads = streams.flatMap((tiering) => tiering.finishUploads() ?? []);
  if (uploads.length === 0) {
    return null;
  }
  const { promise, resolve } = Promise.withResolvers<unknown>();
  const timer = timers.after(maxFinalUploadMillis, () => resolve(null));
  void Promise.all(uploads).then(resolve);
  return promise.then(() => {
    timer[Symbol.dispose]();
    const behind = streams.filter(
      (one) => (led.has(one) || one.status.isUploading) && one.status.lagMessages > 0,
    );
    if (behind.length > 0) {
      log.warn(
        `JetStream stops before the backlog of ${plural(behind.length, "tiered stream")} is uploaded`,
      );
    }
  });
}
