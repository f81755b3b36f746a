import { describe, expect, test } from "bun:test";
import {
  goDuration,
  goTime,
  goTimeOfMicros,
  goUptime,
  parseGoDuration,
  parseGoTime,
} from "../../../src/formats/go-time.ts";

describe("goTime", () => {
  const times: readonly (readonly [bigint, string])[] = [
    [0n, "1970-01-01T00:00:00Z"],
    [1n, "1970-01-01T00:00:00.000000001Z"],
    [-1n, "1969-12-31T23:59:59.999999999Z"],
    [951_782_399_000_000_000n, "2000-02-28T23:59:59Z"],
    [951_782_400_120_000_000n, "2000-02-29T00:00:00.12Z"],
    [951_868_800_000_000_000n, "2000-03-01T00:00:00Z"],
    [1_795_390_340_015_829_141n, "2026-11-22T23:32:20.015829141Z"],
    [4_107_542_400_000_001_000n, "2100-03-01T00:00:00.000001Z"],
    [-62_135_596_800_000_000_000n, "0001-01-01T00:00:00Z"],
  ];
  for (const [nanos, text] of times) {
    test(`${nanos} is ${text}`, () => {
      expect(goTime(nanos)).toBe(text);
    });
  }

  test("every day of two leap cycles is the day after the one before", () => {
    const nanosPerDay = 86_400_000_000_000n;
    for (let day = 0n; day < 3000n; day++) {
      const millis = Number((day * nanosPerDay) / 1_000_000n);
      expect(goTime(day * nanosPerDay).slice(0, 10)).toBe(
        new Date(millis).toISOString().slice(0, 10),
      );
    }
  });
});

describe("goDuration", () => {
  const durations: readonly (readonly [number, string])[] = [
    [0, "0s"],
    [1, "1ns"],
    [999, "999ns"],
    [1000, "1µs"],
    [1500, "1.5µs"],
    [354_000, "354µs"],
    [5_476_451, "5.476451ms"],
    [1_000_000_000, "1s"],
    [1_500_000_000, "1.5s"],
    [62_000_000_000, "1m2s"],
    [3_600_000_000_000, "1h0m0s"],
    [3_725_000_000_001, "1h2m5.000000001s"],
    [-2_000_000, "-2ms"],
  ];
  for (const [nanos, text] of durations) {
    test(`${nanos} ns are ${text}`, () => {
      expect(goDuration(nanos)).toBe(text);
    });
  }
});

describe("goUptime", () => {
  const uptimes: readonly (readonly [number, string])[] = [
    [-5, "0s"],
    [0, "0s"],
    [59.9, "59s"],
    [60, "1m0s"],
    [3600, "1h0m0s"],
    [273_906, "3d4h5m6s"],
    [86_400 * 365, "1y0d0h0m0s"],
    [86_400 * 400 + 61, "1y35d0h1m1s"],
  ];
  for (const [seconds, text] of uptimes) {
    test(`${seconds} s are ${text}`, () => {
      expect(goUptime(BigInt(Math.round(seconds * 1e9)))).toBe(text);
    });
  }
});

test("a time is read to the nanosecond, whatever its zone", () => {
  expect(parseGoTime("1970-01-01T00:00:00Z")).toBe(0n);
  expect(parseGoTime("2024-02-29T12:30:01.123456789Z")).toBe(1709209801123456789n);
  expect(parseGoTime("2024-02-29T14:30:01.123456789+02:00")).toBe(1709209801123456789n);
  expect(parseGoTime("2024-02-29T12:30:01.5Z")).toBe(1709209801500000000n);
  expect(parseGoTime("0001-01-01T00:00:00Z")).toBe(-62135596800000000000n);
});

test("formatted times are parsed back", () => {
  for (const nanos of [
    0n,
    1n,
    -1n,
    1709209801123456789n,
    4102444799999999999n,
    -62135596800000000000n,
  ]) {
    expect(parseGoTime(goTime(nanos))).toBe(nanos);
  }
});

test("invalid times are rejected", () => {
  for (const text of [
    "",
    "2024-02-30T00:00:00Z",
    "2023-02-29T00:00:00Z",
    "2024-13-01T00:00:00Z",
    "2024-01-01T24:00:00Z",
    "2024-01-01T00:60:00Z",
    "2024-01-01T00:00:60Z",
    "2024-01-01 00:00:00Z",
    "2024-01-01T00:00:00",
    "2024-01-01T00:00:00z",
    "2024-01-01",
  ]) {
    expect([text, parseGoTime(text)]).toEqual([text, null]);
  }
});

test("a duration is the sum of its parts", () => {
  expect(parseGoDuration("1h2m3.5s")).toBe(3723500000000n);
  expect(parseGoDuration("-2ms")).toBe(-2000000n);
  expect(parseGoDuration("0")).toBe(0n);
  expect(parseGoDuration(".5s")).toBe(500000000n);
  expect(parseGoDuration("1.s")).toBe(1000000000n);
  expect(parseGoDuration("3µs")).toBe(3000n);
  expect(parseGoDuration("7ns")).toBe(7n);
});

test("invalid durations are rejected", () => {
  for (const text of ["", "-", "5", "1d", "s", ".s", "1h2", "1 s", "300000h30000000h"]) {
    expect([text, parseGoDuration(text)]).toEqual([text, null]);
  }
});

test("a time after the year 9999 is formatted in its last minute", () => {
  expect(goTime(10n ** 27n)).toStartWith("9999-12-31T23:59:");
});

test("a time in microseconds has the same text as in nanoseconds", () => {
  const times = [
    0,
    1,
    999_999,
    1_000_000,
    1_795_390_340_999_999,
    9_007_199_253_999_999,
    2 ** 60,
    -1,
    -1e15,
  ];
  for (const micros of times) {
    for (const rest of [0, 1, 999, 1000, -1]) {
      expect(goTimeOfMicros(micros, rest)).toBe(goTime(BigInt(micros) * 1000n + BigInt(rest)));
    }
  }
});
