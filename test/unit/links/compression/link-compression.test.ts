import { expect, test } from "bun:test";
import type { CompressionMode } from "../../../../src/config/options/link-options.ts";
import {
  modeByRoundTrip,
  selectCompression,
} from "../../../../src/links/compression/link-compression.ts";

const ways: readonly (readonly [own: CompressionMode, told: string, agreed: string])[] = [
  ["accept", "", "not supported"],
  ["s2_fast", "", "not supported"],
  ["s2_fast", "not supported", "not supported"],
  ["s2_auto", "off", "off"],
  ["accept", "accept", "off"],
  ["accept", "s2_auto", "s2_fast"],
  ["accept", "s2_uncompressed", "s2_uncompressed"],
  ["accept", "s2_best", "s2_best"],
  ["s2_better", "accept", "s2_better"],
  ["s2_auto", "accept", "s2_auto"],
  ["s2_auto", "s2_best", "s2_auto"],
  ["s2_fast", "s2_best", "s2_fast"],
  ["off", "s2_fast", "off"],
  ["off", "lz4", "off"],
  ["off", "", "not supported"],
];

for (const [own, told, agreed] of ways) {
  test(`local mode ${own} and remote mode "${told}" negotiate ${agreed}`, () => {
    expect(selectCompression(own, told)).toEqual({ ok: true, value: agreed as "off" });
  });
}

test("an unknown mode is rejected with nats-server's error text", () => {
  const refusal = 'unsupported route compression mode "lz4"';
  expect(selectCompression("accept", "lz4")).toEqual({ ok: false, refusal });
});

test("a longer round-trip time selects stronger compression", () => {
  const byDefault = { mode: "s2_auto", thresholdsMillis: [10, 50, 100] } as const;
  const modes = [0, 10, 10.1, 50, 51, 100, 101].map((millis) => modeByRoundTrip(millis, byDefault));
  const [none, fast, better, best] = [
    "s2_uncompressed",
    "s2_fast",
    "s2_better",
    "s2_best",
  ] as const;
  expect(modes).toEqual([none, none, fast, fast, better, better, best]);
});

test("a zero threshold skips a level, and levels without a threshold are never used", () => {
  const at = (millis: number, thresholdsMillis: number[]): string =>
    modeByRoundTrip(millis, { mode: "s2_auto", thresholdsMillis });
  expect(at(5, [0, 0, 20, 30])).toBe("s2_better");
  expect(at(25, [0, 0, 20, 30])).toBe("s2_best");
  expect(at(99, [10, 50])).toBe("s2_fast");
  expect(at(99, [10])).toBe("s2_uncompressed");
});
