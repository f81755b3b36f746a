import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { accepted } from "../../../src/base/result.ts";
import { changingListError, readPagedNames } from "../../../src/client/paged-list.ts";
import { Fields } from "../../../src/formats/json-fields.ts";

const pageSize = 100;
const nameOf = (number: number): string => `S${String(number).padStart(4, "0")}`;
const initial: readonly string[] = Array.from({ length: 350 }, (_, at) => nameOf(2 * at));

/** `change` is called after each page, with the number of pages so far. */
function read(
  change: (names: Set<string>, pages: number) => void,
): ReturnType<typeof readPagedNames> {
  const names = new Set(initial);
  let pages = 0;
  return readPagedNames(async (offset) => {
    const streams = [...names].sort().slice(offset, offset + pageSize);
    const page = new Fields({ total: names.size, streams });
    change(names, ++pages);
    return accepted(page);
  }, "streams");
}

test("a name that exists throughout is listed once, whatever changes between the pages", () =>
  fc.assert(
    fc.asyncProperty(
      fc.array(fc.array(fc.nat(700), { maxLength: 300, size: "max" }), { maxLength: 4 }),
      async (changes) => {
        const listed = await read((names, pages) => {
          for (const name of (changes[pages - 1] ?? []).map(nameOf)) {
            if (!names.delete(name)) {
              names.add(name);
            }
          }
        });
        const changed = new Set(changes.flat().map(nameOf));
        const stable = (name: string): boolean => !changed.has(name);
        expect(listed.ok && listed.value.filter(stable)).toEqual(initial.filter(stable));
      },
    ),
  ));

test("a list that loses a name after every page is read in one pass", async () => {
  const listed = await read((names, pages) => names.delete(nameOf(2 * pages)));
  expect(listed).toEqual(accepted(initial));
});

test("a list is read again if more names are deleted than the pages overlap", async () => {
  const listed = await read((names) => {
    for (const name of initial.slice(0, 50)) {
      names.delete(name);
    }
  });
  expect(listed).toEqual(accepted(initial.slice(50)));
});

test("a list that keeps changing too much is an error", async () => {
  const listed = await read((names, pages) => {
    for (const name of initial.slice(0, 50)) {
      names[pages % 2 === 1 ? "delete" : "add"](name);
    }
  });
  expect(listed).toMatchObject({ refusal: { description: changingListError } });
});
