// Decodes the records of the two message stores. Their layouts are defined in
// src/storage/log/record.ts and src/jetstream/store/memory/memory-block.ts. The stores have
// verified the records, so only their extent is checked here.

const LAYOUT_FILE: u32 = 0;

@unmanaged
class StoredRecord {
  /** 0 for a record that is not a message, such as a tombstone. */
  sequence: u64;
  nanos: u64;
  /** The subject is followed by the header block and the body. */
  subject: usize;
  subjectLength: u32;
  headerLength: u32;
  /** The length of the header block and the body. */
  payloadLength: u32;
}

/** The record that was decoded last. */
export const stored: StoredRecord = changetype<StoredRecord>(
  memory.data(offsetof<StoredRecord>(), 8),
);

const FILE_MESSAGE: u8 = 1;
const FILE_CONTENT: u32 = 44;
const FILE_CHECKSUM: u32 = 8;

function readFileRecord(record: usize, left: u32): u32 {
  const length = load<u32>(record);
  if (left < FILE_CONTENT || length > left) {
    return 0;
  }
  const subjectLength: u32 = load<u16>(record, 36);
  stored.sequence = load<u8>(record, 4) == FILE_MESSAGE ? load<u64>(record, 8) : 0;
  stored.nanos = load<u64>(record, 16) * 1000 + <u64>load<u16>(record, 6);
  stored.subject = record + FILE_CONTENT;
  stored.subjectLength = subjectLength;
  stored.headerLength = load<u32>(record, 32);
  stored.payloadLength = length - FILE_CONTENT - FILE_CHECKSUM - subjectLength;
  return length;
}

const MEMORY_CONTENT: u32 = 24;
const MEMORY_EXPIRY: u32 = 8;
const MICROS_BITS: u64 = 53;

/**
 * The first eight bytes are not read, so the CRLF after the previous payload may have overwritten
 * them.
 */
function readMemoryRecord(record: usize, left: u32, sequence: u64): u32 {
  if (left < MEMORY_CONTENT) {
    return 0;
  }
  const time = load<u64>(record, 8);
  const content = <i64>time < 0 ? MEMORY_CONTENT + MEMORY_EXPIRY : MEMORY_CONTENT;
  const subjectLength: u32 = load<u16>(record, 20);
  const headerLength: u32 = load<u16>(record, 22);
  const payloadLength = headerLength + load<u32>(record, 16);
  const length = (content + subjectLength + payloadLength + 3) & ~3;
  stored.sequence = sequence;
  stored.nanos = (time & ((1 << MICROS_BITS) - 1)) * 1000 + ((time >> MICROS_BITS) & 0x3ff);
  stored.subject = record + content;
  stored.subjectLength = subjectLength;
  stored.headerLength = headerLength;
  stored.payloadLength = payloadLength;
  return length > left ? 0 : length;
}

/**
 * Decodes the first message at or after `record` into `stored`, and returns the address after it.
 * Returns 0 if there is no whole message before `end`, or if it does not have this sequence because
 * a damaged record was omitted from the block.
 */
export function readMessage(layout: u32, record: usize, end: usize, sequence: u64): usize {
  let pointer = record;
  do {
    const left = <u32>(end - pointer);
    const length =
      layout == LAYOUT_FILE
        ? readFileRecord(pointer, left)
        : readMemoryRecord(pointer, left, sequence);
    if (length == 0) {
      return 0;
    }
    pointer += length;
  } while (stored.sequence == 0);
  return stored.sequence == sequence ? pointer : 0;
}
