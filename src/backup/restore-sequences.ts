// Decides after which sequence a restored stream continues. A running watcher or ordered consumer
// resumes after the last sequence that it has seen, and would skip a message that reused it.

import type { RestoreGap } from "../protocol/restore-extension.ts";
import { isMqttStream } from "../subjects/reserved.ts";
import { DamagedFileError } from "./backup-deps.ts";
import { type BackupDirectory, timeText } from "./backup-directory.ts";
import type { SavedStream } from "./manifest.ts";
import { savedConfigOf } from "./restored-config.ts";

/** The highest last sequence that any point has, by the name of the stream. */
export function highestSequences(directory: BackupDirectory): ReadonlyMap<string, number> {
  const highest = new Map<string, number>();
  for (const point of directory.points()) {
    const manifest = directory.tryRead(point);
    if (manifest instanceof DamagedFileError) {
      directory.deps.warn(
        `the point from ${timeText(point)} is damaged, so its sequences may be used again`,
      );
      continue;
    }
    for (const { name, state } of manifest.streams) {
      highest.set(name, Math.max(highest.get(name) ?? 0, state.last_seq));
    }
  }
  return highest;
}

/**
 * Returns the sequences to skip, or null. A mirror must be able to store its origin's next message,
 * and the server would report a gap in the MQTT session log as lost messages.
 */
export function gapAfter(
  saved: SavedStream,
  highest: ReadonlyMap<string, number>,
): RestoreGap | null {
  const gap = { first: saved.state.last_seq + 1, last: highest.get(saved.name) ?? 0 };
  const keepsSequence = savedConfigOf(saved)["mirror"] !== undefined || isMqttStream(saved.name);
  return gap.first > gap.last || keepsSequence ? null : gap;
}
