// Matches a stored message's subject against a consumer's filter, which is a list of valid patterns
// separated by spaces.

import { DOT, tokenEnd } from "../subject/trie";

const SPACE: u8 = 32;
const STAR: u8 = 42;
const TAIL: u8 = 62;

function matchesPattern(pattern: usize, patternEnd: usize, subject: usize, end: usize): bool {
  let wanted = pattern;
  let pointer = subject;
  while (wanted < patternEnd) {
    if (pointer == end) {
      return false;
    }
    const byte = load<u8>(wanted);
    const isWildcard =
      (byte == STAR || byte == TAIL) &&
      (wanted == pattern || load<u8>(wanted - 1) == DOT) &&
      (wanted + 1 == patternEnd || (byte == STAR && load<u8>(wanted, 1) == DOT));
    if (isWildcard) {
      const stop = byte == TAIL ? end : tokenEnd(pointer, end);
      if (stop == pointer) {
        return false;
      }
      pointer = stop;
    } else if (byte != load<u8>(pointer++)) {
      return false;
    }
    wanted++;
  }
  return pointer == end;
}

export function matchesFilter(filter: usize, filterEnd: usize, subject: usize, end: usize): bool {
  let pattern = filter;
  while (pattern < filterEnd) {
    let patternEnd = pattern;
    while (patternEnd < filterEnd && load<u8>(patternEnd) != SPACE) {
      patternEnd++;
    }
    if (matchesPattern(pattern, patternEnd, subject, end)) {
      return true;
    }
    pattern = patternEnd + 1;
  }
  return false;
}
