import { expect, test } from "bun:test";
import { gcm } from "@noble/ciphers/aes.js";
import { alert, encryptedAlert } from "../../../../src/host/tls/tls-alert.ts";

test("an alert is encrypted with the server's application traffic keys of RFC 8448, section 3", () => {
  const secret = Uint8Array.fromHex(
    "a11af9f05531f856ad47116b45a950328204b4f44bfb6b3a4b4f1f3fcb631643",
  );
  const key = Uint8Array.fromHex("9f02283b6c9c07efc26bb9f2ac92e356");
  const nonce = Uint8Array.fromHex("cf782b88dd83549aadf1e984");
  const record = encryptedAlert(alert.unknownCa, "TLS_AES_128_GCM_SHA256", secret);
  const header = record.subarray(0, 5);
  expect(header.toHex()).toBe("1703030013");
  expect(gcm(key, nonce, header).decrypt(record.subarray(5)).toHex()).toBe("023015");
});
