// Tests the search for acknowledgement subjects in a client's output.

import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { DeliveryScanner } from "../../../../src/broker/rate/delivery-scanner.ts";

test("finds only reply subjects, in pieces of every size", () => {
  const payload = "\r\nMSG a 1 $JS.ACK.payload 0\r\n";
  const output = utf8Bytes(
    `${payload}PING\r\nMSG a 1 $JS.ACK.one ${payload.length}\r\n${payload}\r\nMSG $JS.ACK.subject $JS.ACK.sid 0\r\n\r\nHMSG a 1 $JS.ACK.two 12 13\r\nNATS/1.0\r\n\r\nx\r\n`,
  );
  for (let size = 1; size <= output.length; size++) {
    const found: string[] = [];
    const scanner = new DeliveryScanner((reply) => found.push(reply));
    scanner.skip(payload.length);
    for (let at = 0; at < output.length; at += size) {
      scanner.scan(output.subarray(at, at + size));
    }
    expect(found).toEqual(["$JS.ACK.one", "$JS.ACK.two"]);
  }
});
