// Guards the fields that reach the module as bytes, as src/wasm/field-guard.ts does for strings.

import { tokenStop } from "./scan";

/** Returned instead of a count if a field contains a separator. */
export const REFUSED_FIELD: i32 = -1;
const UNDERSCORE: u8 = 95;

export function hasSeparator(start: usize, length: usize): bool {
  return tokenStop(start, start + length) < start + length;
}

/** Replaces each separator in the staged copy of a stored subject. */
export function replaceSeparators(start: usize, length: usize): void {
  const end = start + length;
  for (let at = tokenStop(start, end); at < end; at = tokenStop(at, end)) {
    store<u8>(at, UNDERSCORE);
  }
}
