// Checks the header with which a former leader lists its unsent deliveries.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import {
  unsentMessages,
  unsentOf,
} from "../../../../../src/jetstream/failover/pulls/leader-notices.ts";
import "../../../../support/property-seed.ts";

test("unsent deliveries are read back, and only for the sender's term", async () => {
  const delivery = fc.record(
    { sequence: fc.maxSafeNat(), deliveries: fc.nat() },
    { noNullPrototype: true },
  );
  await fc.assert(
    fc.property(fc.nat(), fc.array(delivery, { maxLength: 400, size: "max" }), (term, unsent) => {
      const messages = unsentMessages(term, unsent);
      expect(messages.flatMap(({ headers }) => unsentOf(headers, term))).toEqual(unsent);
      expect(messages.flatMap(({ headers }) => unsentOf(headers, term + 1))).toEqual([]);
    }),
  );
});

test("any header value gives a limited list of whole numbers", async () => {
  const piece = fc.constantFrom("1:2 ", "9".repeat(20), ":", " ", "-", "1e9", "0.5", "é");
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 3000, size: "max" }), (pieces) => {
      const text = `NATS/1.0\r\nMidge-Leader-Term: 1\r\nMidge-Unsent-Deliveries: ${pieces.join("")}\r\n\r\n`;
      const numbers = unsentOf(utf8Bytes(text), 1).flatMap(Object.values);
      expect(numbers.length).toBeLessThanOrEqual(2 * 128);
      expect(numbers.filter((one) => !Number.isInteger(one) || one < 0)).toEqual([]);
    }),
  );
});
