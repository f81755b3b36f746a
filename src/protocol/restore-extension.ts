// Defines Midge's extension of `STREAM.RESTORE`. It uses headers, which nats-server ignores.
// A restore gap is a range of sequences that a restore has skipped, because the replaced stream had
// used them. A mirror's messages with those sequences were undone.

/** Requests `restoreProbeField` in the reply. */
export const restoreProbeHeader = "Midge-Restore-Probe";
/** A subject on which the receiving server responds until it has sent its last reply. */
export const restoreProbeField = "midge_probe_subject";

/** In a `STREAM.RESTORE` request, and in the response that creates a mirror's consumer. */
export const restoreGapsHeader = "Midge-Restore-Gaps";
/** The key in the stream's metadata. Only a restore sets it. */
export const restoreGapsKey = "_nats.midge.restore_gaps";

/** The gaps of this many restores are kept. */
const maxRestoreGaps = 16;
const gapForm = /^(\d{1,16})-(\d{1,16})$/;

export interface RestoreGap {
  readonly first: number;
  readonly last: number;
}

/** Ignores the words that are not a range. */
export function parseRestoreGaps(text: string): readonly RestoreGap[] {
  return text.split(" ", maxRestoreGaps).flatMap((word) => {
    const [, first = 0, last = 0] = gapForm.exec(word)?.map(Number) ?? [];
    return first > 0 && first <= last && Number.isSafeInteger(last) ? { first, last } : [];
  });
}

export function restoreGapsText(gaps: readonly RestoreGap[]): string {
  return gaps
    .slice(-maxRestoreGaps)
    .map(({ first, last }) => `${first}-${last}`)
    .join(" ");
}
