import { describe, expect, test } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import { type IndexEntry, mergedIndex } from "../../../src/dashboard/cluster/stream-reports.ts";

describe("merging the stream indexes of several servers", () => {
  const indexes: readonly (readonly IndexEntry[])[] = [
    [
      ["A", "x", 7],
      ["A", "y", 2],
      ["B", "x", 0],
    ],
    [],
    [
      ["A", "y", 9],
      ["B", "x", 7],
      ["A", "x", 0],
      ["A", "z", 0],
    ],
  ];

  test("lists each stream once, with its largest value", () => {
    const all: IndexEntry[] = [
      ["A", "y", 9],
      ["A", "x", 7],
      ["B", "x", 7],
      ["A", "z", 0],
    ];
    for (const count of [0, 2, 4, 50]) {
      expect(atOnce(mergedIndex(indexes, count))).toEqual(all.slice(0, count));
    }
  });

  test("pauses while it merges long indexes", () => {
    const long = Array.from({ length: 1000 }, (_, at): IndexEntry => ["A", `S${at}`, 1000 - at]);
    expect([...mergedIndex([long, long], 1000)].length).toBeGreaterThan(10);
  });
});
