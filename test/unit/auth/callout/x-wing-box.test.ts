// Tests encryption between X-Wing xkeys. The Go nkeys library generated the key and the message in
// x-wing-message.json.

import { expect, test } from "bun:test";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { decodeXWingNkey, encodeXWingNkey } from "../../../../src/formats/ml-dsa-nkey.ts";
import { BunCrypto } from "../../../../src/host/crypto/bun-crypto.ts";
import { xWingBoxOf } from "../../../support/ml-dsa-keys.ts";

const fromGo = await Bun.file(`${import.meta.dir}/x-wing-message.json`).json();
const [server, service, stranger] = [xWingBoxOf(1), xWingBoxOf(2), xWingBoxOf(3)];
const payload = utf8Bytes("hello");

test("a message from the Go library is opened only by its recipient, and only as its sender's", async () => {
  const sealed = Uint8Array.fromBase64(fromGo.sealed);
  expect(await server.open(sealed, fromGo.sender)).toEqual(payload);
  expect(await stranger.open(sealed, fromGo.sender)).toBeNull();
  expect(await server.open(sealed, stranger.publicKey)).toBeNull();
});

test("a changed or truncated message is rejected", async () => {
  const sealed = (await service.seal(payload, server.publicKey)) ?? new Uint8Array(0);
  expect(await server.open(sealed, service.publicKey)).toEqual(payload);
  for (const at of [0, 4, 1100, 1124, 3544, sealed.length - 1]) {
    const changed = sealed.map((byte, index) => (index === at ? byte ^ 1 : byte));
    expect(await server.open(changed, service.publicKey)).toBeNull();
    expect(await server.open(sealed.subarray(0, at), service.publicKey)).toBeNull();
  }
});

test("a message that is encrypted correctly but signed with another key is rejected", async () => {
  const crypto = new BunCrypto();
  const { mlDsa } = crypto;
  const signInContext: typeof mlDsa.signInContext = (algorithm, seed, context, message) =>
    mlDsa.signInContext(algorithm, new Uint8Array(seed.length), context, message);
  const forger = xWingBoxOf(2, Object.assign(crypto, { mlDsa: { ...mlDsa, signInContext } }));
  const sealed = await forger.seal(payload, server.publicKey);
  expect(forger.publicKey).toBe(service.publicKey);
  expect(sealed && [await server.open(sealed, service.publicKey)]).toEqual([null]);
});

test("nothing is encrypted to a malformed key", async () => {
  const { kemKey, signingKey } = decodeXWingNkey(service.publicKey) ?? expect.unreachable();
  const outOfRange = kemKey.slice().fill(255, 0, 3);
  const lowOrder = kemKey.slice().fill(0, -32);
  for (const key of [outOfRange, lowOrder, kemKey.subarray(1)]) {
    expect(await server.seal(payload, encodeXWingNkey(key, signingKey).text)).toBeNull();
  }
});
