// Defines the fabric's memory regions and their capacities. They are laid out once, at startup,
// after the static data. Untouched pages cost nothing, so the capacities are limits, not
// reservations.
//
//   | static | window | rows | slots | permission cache | doorkeeper | cache ring | compose |
//   | cold | staging | arena ... end |

/**
 * The end of memory. It has at most 65,535 pages, so that every address, including an end address,
 * fits in 32 bits.
 */
export const memoryEnd: usize = <usize>memory.size() * 65536;

/**
 * Everything that TypeScript reads is below this address; memory above it is only written to
 * sockets. JavaScript engines use a slow path for every access to a view of 2 GiB or more.
 */
export const readableEnd: usize = min(memoryEnd, <usize>0x7fff0000);

/**
 * The input window fits an incomplete control line plus one socket read (at most 512 KiB), or the
 * input saved by `saveInput`.
 */
export const WINDOW_BYTES: usize = 0x120000;
/** The largest chunk that may be passed to `ingest`. */
export const CHUNK_BYTES: usize = 0x80000;
/**
 * Copies run in 16-byte strides and may touch up to this many bytes past the end of either range.
 */
export const SLACK_BYTES: usize = 64;

/**
 * Handoff rows. Parsing pauses far below the capacity, so that the rows are processed and answered
 * while more input is read.
 */
export const ROW_BYTES: usize = 64;
export const ROW_CAPACITY: u32 = 0x100000;
export const ROW_INGEST_LIMIT: u32 = 128;

export const SLOT_BYTES: usize = 256;
export const SLOT_CAPACITY: u32 = 0x20000;

/**
 * The direct-mapped cache of permission results by pattern set and subject. Each entry has 64
 * bytes.
 */
export const PERMISSION_CACHE_BYTES: usize = 64;
export const PERMISSION_CACHE_LINES: u32 = 0x4000;

/**
 * The doorkeeper sets one bit for each subject seen, so that only repeated subjects get a match
 * cache entry.
 */
export const DOORKEEPER_BITS: u32 = 0x100000;
/** The doorkeeper is cleared after this many new subjects. */
export const DOORKEEPER_LIMIT: u32 = 0x40000;

/** Limits of the match cache: the number of subjects, and the total size of their matches. */
export const CACHE_CAPACITY: u32 = 0x40000;
export const MAX_CACHE_BYTES: usize = 0x10000000;

/**
 * Scratch space for one message's control lines: prefix and middle, and both again for receivers
 * without header support.
 */
export const COMPOSE_BYTES: usize = 0x100000;
/**
 * The longest subject or reply that fits in that scratch space, and the upper bound of a slot's
 * control line limit.
 */
export const MAX_CONTROL_LINE: u32 = 0x40000 - 128;

/** Capacity of the list of blocks whose pages were returned to the operating system. */
export const COLD_CAPACITY: u32 = 0x8000;

/** Limit on queued interest changes. Above it, TypeScript is notified that changes were lost. */
export const MAX_INTEREST_CHANGES: u32 = 0x10000;

/** The number of subscriptions removed per `closeSlot` call. */
export const CLOSE_BATCH_SIZE: u32 = 1024;

/** Size of the staging area, which keeps the server's own messages while rows may point to them. */
export const STAGING_BYTES: usize = 0x4000000;

function pageAligned(address: usize): usize {
  return (address + 65535) & ~65535;
}

export const windowBase: usize = pageAligned(__heap_base);
export const rowsBase: usize = pageAligned(windowBase + WINDOW_BYTES + SLACK_BYTES);
export const slotsBase: usize = pageAligned(rowsBase + ROW_BYTES * <usize>ROW_CAPACITY);
export const permissionCacheBase: usize = slotsBase + SLOT_BYTES * <usize>SLOT_CAPACITY;
export const doorkeeperBase: usize =
  permissionCacheBase + PERMISSION_CACHE_BYTES * <usize>PERMISSION_CACHE_LINES;
export const cacheRingBase: usize = doorkeeperBase + DOORKEEPER_BITS / 8;
export const composeBase: usize = pageAligned(cacheRingBase + 4 * <usize>CACHE_CAPACITY);
/**
 * Scratch space for a subject. It overlaps the compose region, so it may be used only between
 * messages.
 */
export const subjectScratch: usize = composeBase;
export const coldBase: usize = composeBase + 4 * COMPOSE_BYTES;
export const stagingBase: usize = pageAligned(coldBase + 4 * <usize>COLD_CAPACITY);
export const arenaBase: usize = pageAligned(stagingBase + STAGING_BYTES + SLACK_BYTES);
