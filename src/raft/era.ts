// Keeps terms unique when the members' disks are restored from older copies. Restored members have
// forgotten their later terms, and would use them again for other entries. The first election after
// a start therefore skips to a new era: a range of terms that is numbered by the wall clock, and so
// lies above every forgotten term.

/** An era lasts a second, so its first term reads as a Unix time in milliseconds. */
const termsPerEra = 1000;
/** A clock beyond the year 5000 must not exhaust the terms. */
const maxWallMillis = 1e14;

export function eraOf(term: number): number {
  return Math.floor(term / termsPerEra);
}

/** The first term of an era after that of `savedTerm`, even if the clock is behind. */
export function firstTermOfNewEra(savedTerm: number, wallMillis: number): number {
  return termsPerEra * Math.max(eraOf(savedTerm) + 1, eraOf(Math.min(wallMillis, maxWallMillis)));
}
