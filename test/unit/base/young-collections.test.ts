import { expect, mock, test } from "bun:test";
import { YoungCollections } from "../../../src/base/young-collections.ts";

test("a collection is requested after every 4 MiB", () => {
  const collectYoung = mock();
  const collections = new YoungCollections({ collectYoung });
  const counts = [3, 1, 3, 9].map((mebibytes) => {
    collections.add(mebibytes * 1024 * 1024);
    return collectYoung.mock.calls.length;
  });
  expect(counts).toEqual([0, 1, 1, 2]);
});
