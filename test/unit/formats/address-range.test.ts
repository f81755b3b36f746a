import { describe, expect, test } from "bun:test";
import { isInRange, parseAddressRange } from "../../../src/formats/address-range.ts";

function contains(range: string, address: string): boolean | null {
  const parsed = parseAddressRange(range);
  return parsed && isInRange(address, parsed);
}

describe("a range of addresses", () => {
  test.each([
    ["10.0.0.0/8", "10.255.1.2", true],
    ["10.0.0.0/8", "11.0.0.1", false],
    ["192.168.1.128/25", "192.168.1.127", false],
    ["192.168.1.128/25", "192.168.1.128", true],
    ["0.0.0.0/0", "8.8.8.8", true],
    ["0.0.0.0/0", "::1", false],
    ["127.0.0.1/32", "::ffff:127.0.0.1", true],
    ["127.0.0.1/32", "::127.0.0.1", false],
    ["127.0.0.1/32", "::ffff:0x7f.0.0.1", false],
    ["::ffff:10.0.0.0/104", "10.1.1.1", true],
    ["fd00::/8", "fd12:3456::1", true],
    ["fd00::/8", "fe80::1%eth0", false],
    ["2001:db8::/33", "2001:db8:8000::1", false],
    ["::1/128", "0:0:0:0:0:0:0:1", true],
    ["10.0.0.0/8", "", false],
  ])("%s contains %s: %p", (range, address, isInside) => {
    expect(contains(range, address)).toBe(isInside);
  });

  test.each([
    "",
    "10.0.0.0",
    "10.0.0/8",
    "10.0.0.0/33",
    "10.0.0.0/-1",
    "10.0.0.256/8",
    "1:2/8",
    "::1::/8",
    "g::/8",
    "1.2.3.4/8/9",
    "01.2.3.4/8",
    "::/129",
  ])("%p is not a valid range", (text) => {
    expect(parseAddressRange(text)).toBeNull();
  });
});
