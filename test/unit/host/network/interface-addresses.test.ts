import { expect, test } from "bun:test";
import { addressesInTables } from "../../../../src/host/network/interface-addresses.ts";

const routes = `Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 0.0.0.0
        /0 universe UNICAST
     |-- 127.0.0.0
        /8 host LOCAL
     +-- 10.1.2.0/24 2 0 2
        |-- 10.1.2.3
           /32 host LOCAL
        |-- 10.1.2.255
           /32 link BROADCAST
Local:
        |-- 10.1.2.3
           /32 host LOCAL
`;

test("the kernel's tables give each local address once, in its usual form", () => {
  const ipv6 = `${"0".repeat(31)}1 01 80 10 80 lo\n20010db8000000000000000000000a0b 02 40 00 80 eth0\n`;
  expect(addressesInTables(routes, ipv6)).toEqual([
    "127.0.0.1",
    "10.1.2.3",
    "::1",
    "2001:db8::a0b",
  ]);
});

test("without the tables, only the loopback address is known", () => {
  expect(addressesInTables("", "")).toEqual(["127.0.0.1"]);
});
