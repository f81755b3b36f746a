// Reads a sorted list of the JetStream API page by page. Pages are addressed by offset, so a
// deletion between two requests would hide an entry. Consecutive pages therefore overlap, and the
// list is read again if they have no entry in common.

import { accepted, type Result, refused } from "../base/result.ts";
import type { Fields } from "../formats/json-fields.ts";
import type { ApiFailure } from "./api-request.ts";

/** This many deletions between two pages make the reader start again. */
const maxOverlap = 32;
const maxReadings = 5;

export const changingListError = "the list is changing faster than it can be read";

type ReadPage = (offset: number) => Promise<Result<Fields, ApiFailure>>;
type EntriesOf<Entry> = (page: Fields) => readonly (readonly [name: string, entry: Entry])[];

/** The result has every entry that existed throughout the call, once. */
export async function readPagedList<Entry>(
  readPage: ReadPage,
  entriesOf: EntriesOf<Entry>,
): Promise<Result<readonly Entry[], ApiFailure>> {
  for (let readings = 0; readings < maxReadings; readings++) {
    const list = await readOnce(readPage, entriesOf);
    if (list !== null) {
      return list;
    }
  }
  return refused({ code: null, description: changingListError });
}

/** Reads a list of names, which each page has in the field `key`. The result is sorted. */
export async function readPagedNames(
  readPage: ReadPage,
  key: string,
): Promise<Result<readonly string[], ApiFailure>> {
  const names = await readPagedList(readPage, (page) =>
    page.strings(key).map((name) => [name, name] as const),
  );
  return names.ok ? accepted(names.value.toSorted()) : names;
}

/** Returns null if an entry may have been skipped. */
async function readOnce<Entry>(
  readPage: ReadPage,
  entriesOf: EntriesOf<Entry>,
): Promise<Result<readonly Entry[], ApiFailure> | null> {
  const found = new Map<string, Entry>();
  for (let offset = 0, overlap = 0; ;) {
    const page = await readPage(offset);
    if (!page.ok) {
      return page;
    }
    const entries = entriesOf(page.value);
    const isLast = offset + entries.length >= page.value.number("total", 0);
    const isContinuous = overlap === 0 || entries.some(([name]) => found.has(name));
    if (!isContinuous || (entries.length === 0 && !isLast)) {
      return null;
    }
    for (const [name, entry] of entries) {
      found.set(name, entry);
    }
    if (isLast) {
      return accepted([...found.values()]);
    }
    overlap = Math.min(maxOverlap, Math.floor(entries.length / 2));
    offset += entries.length - overlap;
  }
}
