// Checks the encoding of every notice against the bytes that release 1.2.4 sends.

import { expect, test } from "bun:test";
import { decode, encode } from "../../../../../src/jetstream/codec.ts";
import type { Notice, Scope } from "../../../../../src/jetstream/failover/hold/notice.ts";
import { formats, linkFormat } from "../../../../../src/jetstream/failover/hold/notice-formats.ts";

const from = { id: "N", cluster: "C" };
const stream = {
  domain: "d",
  account: "A",
  name: "S",
  subjects: ["s"],
  acknowledges: true,
  allowsDirect: false,
};
const site = { account: "H", cluster: "L", takesPulls: true, isIsolated: false };
const [id, round, tenure] = ["i", 7, 3] as const;

test.each<[Scope | "link", Notice, string]>([
  ["mesh", { kind: "leading", stream, tenure }, "01014e01430100016401410153010173010003"],
  ["mesh", { kind: "leaving", stream, tenure, round }, "01014e0143010101640141015301017301000307"],
  ["mesh", { kind: "holding", id, round, agrees: true }, "01014e01430102016907"],
  ["mesh", { kind: "left", id, tenure }, "01014e01430103016903"],
  ["mesh", { kind: "gone", id }, "01014e014301040169"],
  ["mesh", { kind: "wanted", id }, "01014e014301050169"],
  ["mesh", { kind: "deposed", id, round }, "01014e01430106016907"],
  [
    "hub",
    { kind: "leaving", stream, site, round },
    "01014e0143000148014c01640141015301017301000107",
  ],
  ["hub", { kind: "holding", id, round, agrees: true }, "01014e014301016907"],
  ["hub", { kind: "release", id }, "01014e0143020169"],
  ["hub", { kind: "cancel", id }, "01014e0143030169"],
  ["domain", { kind: "asking", account: "H", round }, "01014e01430100014807"],
  [
    "domain",
    { kind: "leaving", stream, isFar: true, round },
    "01014e0143010101640141015301017301000107",
  ],
  ["domain", { kind: "flushing", round }, "01014e0143010207"],
  ["domain", { kind: "holding", id: "", round, agrees: false }, "01014e014301030700"],
  ["domain", { kind: "release", id }, "01014e014301040169"],
  ["link", { kind: "leaving", stream, round }, "0100016401410153010173010007"],
  ["link", { kind: "holding", id: "", round, agrees: false }, "01010700"],
  ["link", { kind: "release", id }, "01020169"],
  ["link", { kind: "leading", stream, tenure: 0 }, "01030164014101530101730100"],
  ["link", { kind: "gone", id }, "01040169"],
])("the %s notice %j has the format of earlier releases", (channel, notice, hex) => {
  if (channel === "link") {
    expect(encode(linkFormat, notice).toHex()).toBe(hex);
    expect(decode(linkFormat, Uint8Array.fromHex(hex))).toEqual(notice);
  } else {
    const message = { from, notices: [notice] };
    expect(encode(formats[channel].codec, message).toHex()).toBe(hex);
    expect(decode(formats[channel].codec, Uint8Array.fromHex(hex))).toMatchObject(message);
  }
});
