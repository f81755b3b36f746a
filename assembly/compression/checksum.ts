// Computes CRC-32C with the slicing-by-16 method: each of the 16 bytes of a step has its own lookup
// table.

const POLYNOMIAL: u32 = 0x82f63b78;
const STRIDE: usize = 16;
const TABLE: usize = 256 * 4;

export const TABLES_BYTES: usize = 16 * 256 * 4;

export function fillTables(tables: usize): void {
  for (let byte: u32 = 0; byte < 256; byte++) {
    let sum = byte;
    for (let bit = 0; bit < 8; bit++) {
      sum = (sum & 1) == 0 ? sum >> 1 : (sum >> 1) ^ POLYNOMIAL;
    }
    store<u32>(tables + ((<usize>byte) << 2), sum);
  }
  for (let entry = tables + TABLE; entry < tables + TABLES_BYTES; entry += 4) {
    const before = load<u32>(entry - TABLE);
    store<u32>(entry, (before >> 8) ^ load<u32>(tables + ((<usize>(before & 255)) << 2)));
  }
}

function lookUpWord(tables: usize, firstTable: usize, word: u32): u32 {
  const table = tables + TABLE * firstTable;
  return (
    load<u32>(table + ((<usize>(word >> 24)) << 2)) ^
    load<u32>(table + ((<usize>((word >> 16) & 255)) << 2), TABLE) ^
    load<u32>(table + ((<usize>((word >> 8) & 255)) << 2), TABLE * 2) ^
    load<u32>(table + ((<usize>(word & 255)) << 2), TABLE * 3)
  );
}

/**
 * Returns the CRC masked as the Snappy stream format requires, which makes it safe for data that
 * itself contains CRCs.
 */
export function maskedChecksum(tables: usize, start: usize, length: u32): u32 {
  let sum: u32 = 0xffffffff;
  let pointer = start;
  const end = start + length;
  for (; pointer + STRIDE <= end; pointer += STRIDE) {
    sum =
      lookUpWord(tables, 12, load<u32>(pointer) ^ sum) ^
      lookUpWord(tables, 8, load<u32>(pointer, 4)) ^
      lookUpWord(tables, 4, load<u32>(pointer, 8)) ^
      lookUpWord(tables, 0, load<u32>(pointer, 12));
  }
  for (; pointer < end; pointer++) {
    sum = (sum >> 8) ^ load<u32>(tables + ((<usize>((sum ^ load<u8>(pointer)) & 255)) << 2));
  }
  return rotr<u32>(~sum, 15) + 0xa282ead8;
}
