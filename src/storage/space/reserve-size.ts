// Computes how much of a volume is kept for the work that frees space, and how much of that reserve
// is preallocated.

const mebibyte = 1024 * 1024;

/** The reserve of a volume of 1 GiB or more, until its streams are large. */
const maxBaseReserveBytes = 64 * 1024 * 1024;
/** The reserve grows with the streams up to this size, because their checkpoints do. */
const maxReserveBytes = 1024 * 1024 * 1024;
const shareOfStreams = 1 / 32;
/** With this much free space, a small store preallocates only a part of its reserve. */
const ampleBytes = 16 * 1024 * mebibyte;
const ampleShareOfStreams = 1 / 8;
/** A store needs no larger reserve than its streams' size plus this. */
const minReserveBytes = 4 * 1024 * 1024;
/** A store without messages writes only configurations, consumer state and the meta group's log. */
const emptyStoreBytes = mebibyte;

/** 16 MiB of a volume of 64 MiB, 32 MiB of 256 MiB, and at least 64 MiB of 1 GiB or more. */
export function reserveBytesOf(volumeBytes: number, streamBytes: number): number {
  const ofVolume = Math.min(volumeBytes / 4, 2 * Math.sqrt(volumeBytes * mebibyte));
  const ofStreams = Math.min(streamBytes, volumeBytes) * shareOfStreams;
  return Math.floor(
    Math.max(Math.min(ofVolume, maxBaseReserveBytes), Math.min(ofStreams, maxReserveBytes)),
  );
}

/**
 * Lowers the reserve of a small store on a volume that other programs have almost filled. Each new
 * byte takes one from the free space and adds one to what the store needs, so the two meet halfway.
 */
export function reachableReserveBytes(freeBytes: number, streamBytes: number): number {
  return Math.floor((freeBytes + minReserveBytes + streamBytes) / 2);
}

/** The file grows with the streams, so that many small stores do not fill a volume. */
export function preallocatedBytesOf(
  reserveBytes: number,
  freeBytes: number,
  streamBytes: number,
): number {
  const isAmple = freeBytes >= ampleBytes;
  if (streamBytes === 0) {
    return isAmple ? 0 : Math.min(reserveBytes, emptyStoreBytes);
  }
  const wanted = isAmple
    ? Math.max(streamBytes * ampleShareOfStreams, minReserveBytes)
    : streamBytes + minReserveBytes;
  return Math.min(reserveBytes, wanted);
}

/** Describes a copy that does not fit, for logs, errors and diagnostics. */
export function shortageText(neededBytes: number, availableBytes: number): string {
  const available = Math.floor(Math.max(availableBytes, 0) / mebibyte);
  return `needs ${Math.ceil(neededBytes / mebibyte)} MiB of disk space, and ${available} MiB are available`;
}
