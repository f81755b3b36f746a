// Computes CRC-32C. Short data uses the slicing-by-16 method, in which each of the 16 bytes of a
// step has its own lookup table. Long data is first folded to a short equivalent, which needs only
// XOR.

const POLYNOMIAL: u32 = 0x82f63b78;
const STRIDE: usize = 16;
const TABLE: usize = 256 * 4;

/**
 * The CRC's polynomial divides x^209 + x^144 + x^54 + x^39 + x^14 + 1, and therefore also that
 * polynomial in x^64. So the CRC stays the same if a 64-bit word is cleared and XORed into the
 * words 65, 155, 170, 195 and 209 places after it (Sam Russell, "Chorba: A novel CRC32
 * implementation").
 */
const SPAN: usize = 209 * 8;
/** Words are folded in a window of this size, after the `SPAN` bytes that were folded before. */
const WINDOW: usize = 8192;
/** Folding leaves `SPAN` bytes to the tables, so it does not pay for less than this. */
const MIN_FOLDED_BYTES: u32 = 4096;

const LOOKUP_BYTES: usize = 16 * 256 * 4;
/** The lookup tables, the folded words with their window, and the result of the folding. */
export const TABLES_BYTES: usize = LOOKUP_BYTES + SPAN + WINDOW + SPAN;

export function fillTables(tables: usize): void {
  for (let byte: u32 = 0; byte < 256; byte++) {
    let sum = byte;
    for (let bit = 0; bit < 8; bit++) {
      sum = (sum & 1) == 0 ? sum >> 1 : (sum >> 1) ^ POLYNOMIAL;
    }
    store<u32>(tables + ((<usize>byte) << 2), sum);
  }
  for (let entry = tables + TABLE; entry < tables + LOOKUP_BYTES; entry += 4) {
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

/** Returns what earlier words add to a word. `span` is the address `SPAN` bytes before it. */
function foldedInto(span: usize): u64 {
  return (
    load<u64>(span) ^
    load<u64>(span, 14 * 8) ^
    load<u64>(span, 39 * 8) ^
    load<u64>(span, 54 * 8) ^
    load<u64>(span, 144 * 8)
  );
}

/**
 * Folds whole words into their last `SPAN` bytes, and returns the address of those. Their CRC with
 * an initial value of 0 is the CRC of the input.
 */
function fold(folded: usize, start: usize, length: u32): usize {
  const last = start + length - SPAN;
  memory.fill(folded, 0, SPAN);
  // No later word reads this one, so it adds the CRC's initial value to the first word only.
  store<u32>(folded, 0xffffffff);
  for (let pointer = start; pointer < last; pointer += WINDOW) {
    const count = min(WINDOW, last - pointer);
    for (let at: usize = 0; at < count; at += 8) {
      store<u64>(
        folded + at,
        load<u64>(pointer + at) ^ inline.always(foldedInto(folded + at)),
        SPAN,
      );
    }
    memory.copy(folded, folded + count, SPAN);
  }
  const result = folded + SPAN + WINDOW;
  memory.fill(folded + SPAN, 0, SPAN);
  for (let at: usize = 0; at < SPAN; at += 8) {
    store<u64>(result + at, load<u64>(last + at) ^ inline.always(foldedInto(folded + at)));
  }
  return result;
}

/**
 * Returns the CRC masked as the Snappy stream format requires, which makes it safe for data that
 * itself contains CRCs.
 */
export function maskedChecksum(tables: usize, start: usize, length: u32): u32 {
  const words: u32 = length < MIN_FOLDED_BYTES ? 0 : length & ~7;
  const sum: u32 =
    words == 0
      ? 0xffffffff
      : extend(tables, 0, fold(tables + LOOKUP_BYTES, start, words), <u32>SPAN);
  return rotr<u32>(~extend(tables, sum, start + words, length - words), 15) + 0xa282ead8;
}

function extend(tables: usize, before: u32, start: usize, length: u32): u32 {
  let sum = before;
  let pointer = start;
  const end = start + length;
  for (; pointer + STRIDE <= end; pointer += STRIDE) {
    sum =
      inline.always(lookUpWord(tables, 12, load<u32>(pointer) ^ sum)) ^
      inline.always(lookUpWord(tables, 8, load<u32>(pointer, 4))) ^
      inline.always(lookUpWord(tables, 4, load<u32>(pointer, 8))) ^
      inline.always(lookUpWord(tables, 0, load<u32>(pointer, 12)));
  }
  for (; pointer < end; pointer++) {
    sum = (sum >> 8) ^ load<u32>(tables + ((<usize>((sum ^ load<u8>(pointer)) & 255)) << 2));
  }
  return sum;
}
