import { expect, test } from "bun:test";
import {
  MatchPositions,
  maxPositions,
  PositionRing,
} from "../../../../../src/jetstream/store/index/match-positions.ts";

function ringOf(places: readonly number[]): Float64Array {
  const ring = new PositionRing();
  for (const place of places.toReversed()) {
    ring.add(place);
  }
  return ring.sequences;
}

test("positions are added from last to first, and the earliest ones are kept in order", () => {
  expect([...ringOf([])]).toEqual([]);
  for (const count of [1, 15, 16, 17, 1000, maxPositions, maxPositions + 1, maxPositions * 2 + 7]) {
    const places = Array.from({ length: count }, (_, at) => 10 + at * 3);
    expect([...ringOf(places)]).toEqual(places.slice(0, maxPositions));
  }
});

test("the next position is known only within the range that was scanned", () => {
  const places = new MatchPositions();
  expect(places.next("a", 1)).toBe(0);
  expect(places.learn("a", 100, ringOf([120, 140, 160]))).toBe(120);
  expect([99, 100, 120, 121, 160, 161].map((from) => places.next("a", from))).toEqual([
    0, 120, 120, 140, 160, 0,
  ]);
  places.learn("a", 161, ringOf([180]));
  expect([100, 161].map((from) => places.next("a", from))).toEqual([0, 180]);
});

test("only a limited number of subjects is cached, the most recent ones", () => {
  const places = new MatchPositions();
  for (let at = 0; at < 300; at++) {
    places.learn(`s.${at}`, 1, ringOf([at + 1]));
  }
  expect(places.next("s.43", 1)).toBe(0);
  expect(places.next("s.44", 1)).toBe(45);
  expect(places.next("s.299", 1)).toBe(300);
});

test("a backward scan over many messages is used only if the matches are far apart", () => {
  const places = new MatchPositions();
  expect(places.isWorthIt(maxPositions, 20)).toBe(true);
  expect(places.isWorthIt(maxPositions * 100, 100)).toBe(false);
  expect(places.isWorthIt(maxPositions * 10, 100)).toBe(true);
});
