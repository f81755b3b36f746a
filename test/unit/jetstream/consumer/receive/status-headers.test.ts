import { expect, test } from "bun:test";
import {
  AddedHeader,
  messageSizeKey,
  pinIdKey,
} from "../../../../../src/jetstream/consumer/receive/status-headers.ts";

test.each([
  ["", "NATS/1.0\r\n"],
  ["NATS/1.0\r\nA: b\r\n\r\n", "NATS/1.0\r\nA: b\r\n"],
  ["NATS/1.0\r\nNats-Msg-Size: 70\r\nA: b\r\nNats-Pin-Id: x\r\n\r\n", "NATS/1.0\r\nA: b\r\n"],
])("a header is added once, whatever headers the message has: %j", (own, kept) => {
  const header = new TextEncoder().encode(own);
  const added = new AddedHeader();
  added.write(header, 0, header.length, messageSizeKey, "3");
  added.write(added.bytes, 0, added.length, pinIdKey, "p");
  expect(new TextDecoder().decode(added.bytes.subarray(0, added.length))).toBe(
    `${kept}Nats-Msg-Size: 3\r\nNats-Pin-Id: p\r\n\r\n`,
  );
});
