// Checks that a return address in a reply subject, which a leaf node may have chosen, can name only
// an inbox.

import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { importsFrom, returnAddressOf } from "../../../../src/broker/imports/return-address.ts";

const replyWith = (text: string): string =>
  `_R_.abcdef1.~${utf8Bytes(text).toBase64({ alphabet: "base64url", omitPadding: true })}00001234`;

test("an address is read after the prefix of a gateway, with any account name", () => {
  expect(returnAddressOf(`_GR_.cccccc.ssssss.${replyWith("_INBOX.a.1 Zürich A")}`)).toEqual({
    account: "Zürich A",
    inbox: "_INBOX.a.1",
  });
});

test.each(["orders.new", "$KV.B.0123456789abcdefghijkl", "_INBOX.>", "_INBOX.a\r\nb", ""])(
  "%j is no return address",
  (subject) => expect(returnAddressOf(replyWith(`${subject} A`))).toBeNull(),
);

test("a damaged address is ignored", () => {
  expect(["_R_.a.~", "_R_.a.~%%%00001234"].map(returnAddressOf)).toEqual([null, null]);
});

test("an unknown account imports from no account", () => {
  expect(importsFrom("A", "A", () => null)).toBe(false);
});
