import { describe, expect, test } from "bun:test";
import { createAccount, createOperator, createServer, createUser, fromSeed } from "@nats-io/nkeys";
import * as fc from "fast-check";
import {
  decodeNkeySeed,
  decodePublicNkey,
  encodePublicNkey,
  isPublicNkey,
  type NkeyRole,
} from "../../../src/formats/nkey.ts";
import { signatureError } from "../../../src/formats/nonce-signature.ts";
import { encodeNkeySeed } from "../../support/nkey-seeds.ts";
import { TestCrypto } from "../auth/test-crypto.ts";

const crypto = new TestCrypto();
const encoder = new TextEncoder();
const decoder = new TextDecoder();

const firstLetters: readonly (readonly [NkeyRole, string])[] = [
  ["account", "A"],
  ["cluster", "C"],
  ["curve", "X"],
  ["operator", "O"],
  ["server", "N"],
  ["user", "U"],
];

describe("an nkey", () => {
  test.each([...firstLetters])("of role %s begins with %s", (role, letter) => {
    const key = encodePublicNkey(role, new Uint8Array(32).fill(7));
    expect(key).toStartWith(letter);
    expect(key.length).toBe(56);
    expect(decodePublicNkey(key)).toEqual({ role, key: new Uint8Array(32).fill(7) });
    const seed = encodeNkeySeed(role, new Uint8Array(32).fill(9));
    expect(seed).toStartWith(`S${letter}`);
    expect(decodeNkeySeed(seed)).toEqual({ role, seed: new Uint8Array(32).fill(9) });
  });

  test("round-trips for any key bytes", async () => {
    const bytes = fc.uint8Array({ minLength: 32, maxLength: 32 });
    await fc.assert(
      fc.property(fc.constantFrom(...firstLetters), bytes, ([role], key) => {
        expect(decodePublicNkey(encodePublicNkey(role, key))).toEqual({ role, key });
        expect(decodeNkeySeed(encodeNkeySeed(role, key))).toEqual({ role, seed: key });
      }),
    );
  });

  test("matches the official library's encoding", () => {
    for (const [role, made] of [
      ["user", createUser()],
      ["account", createAccount()],
      ["operator", createOperator()],
      ["server", createServer()],
    ] as const) {
      const seed = decodeNkeySeed(decoder.decode(made.getSeed()));
      const key = crypto.ed25519PublicKey(seed?.seed ?? new Uint8Array(32));
      expect(seed?.role).toBe(role);
      expect(encodePublicNkey(role, key)).toBe(made.getPublicKey());
      expect(isPublicNkey(made.getPublicKey(), role)).toBe(true);
      expect(isPublicNkey(made.getPublicKey(), "cluster")).toBe(false);
    }
  });

  test("ignores the padding bits in the last character of a seed", () => {
    const seed = encodeNkeySeed("user", new Uint8Array(32));
    const padded = seed.slice(0, -1) + String.fromCharCode(seed.charCodeAt(57) + 1);
    expect(decodeNkeySeed(padded)).toEqual({ role: "user", seed: new Uint8Array(32) });
  });

  test("is refused with any letter changed, added or missing", () => {
    const key = encodePublicNkey("user", new Uint8Array(32).fill(3));
    for (const at of key.split("").keys()) {
      const other = key[at] === "A" ? "B" : "A";
      expect(decodePublicNkey(key.slice(0, at) + other + key.slice(at + 1))).toBeNull();
    }
    expect(decodePublicNkey(`${key}A`)).toBeNull();
    expect(decodePublicNkey(key.slice(1))).toBeNull();
    expect(decodePublicNkey(key.toLowerCase())).toBeNull();
    expect(decodePublicNkey("")).toBeNull();
    expect(decodeNkeySeed(key)).toBeNull();
    expect(decodePublicNkey(encodeNkeySeed("user", new Uint8Array(32)))).toBeNull();
    expect(decodePublicNkey(encodePublicNkey("user", new Uint8Array(31)))).toBeNull();
  });

  test("parser never throws on arbitrary text", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: fc.constantFrom(..."ABCDUSXN234567=a") }), (text) => {
        decodePublicNkey(text);
        decodeNkeySeed(text);
        signatureError(crypto, text, "nonce", text);
      }),
    );
  });
});

describe("a signature over the nonce", () => {
  const pair = fromSeed(createUser().getSeed());
  const key = pair.getPublicKey();
  const nonce = "h_AOdqgCs-U9t7k";
  const signature = pair.sign(encoder.encode(nonce));

  test("is accepted as base64url and as plain base64", () => {
    const unpadded = signature.toBase64({ alphabet: "base64url", omitPadding: true });
    expect(signatureError(crypto, key, nonce, unpadded)).toBeNull();
    expect(signatureError(crypto, key, nonce, signature.toBase64())).toBeNull();
  });

  test("must be present, complete, and made with this key over this nonce", () => {
    const given = signature.toBase64();
    expect(signatureError(crypto, key, nonce, "")).toBe("Signature missing");
    expect(signatureError(crypto, key, "", given)).toBe("Nonce missing");
    expect(signatureError(crypto, key, nonce, "*")).toBe("Signature not valid base64");
    expect(signatureError(crypto, key, nonce, "AAAA")).toBe("Signature not verified");
    expect(signatureError(crypto, key, "other", given)).toBe("Signature not verified");
    expect(signatureError(crypto, createUser().getPublicKey(), nonce, given)).toBe(
      "Signature not verified",
    );
    expect(signatureError(crypto, "U", nonce, given)).toBe("User nkey not valid");
  });
});

describe("a public key", () => {
  const user = "UCPG6SOEGOEHQAZ3LHAYFDCPLCY6EEVFEJF6C3XIK3TCMPBTZEJQUC26";
  const account = "ACY3HU6ZITXDJRK22BYW5ITVF7BISGS6YKXLPD4HRR4RX5JN3XACPA2K";

  test("is valid only for its own role", () => {
    expect(isPublicNkey(user, "user")).toBe(true);
    expect(isPublicNkey(account, "account")).toBe(true);
    expect(isPublicNkey(user, "account")).toBe(false);
    expect(isPublicNkey(account, "user")).toBe(false);
  });

  test("is invalid if a character is changed or missing", () => {
    expect(isPublicNkey(user.replace("PG6", "PG7"), "user")).toBe(false);
    expect(isPublicNkey(user.slice(0, -1), "user")).toBe(false);
    expect(isPublicNkey(user.toLowerCase(), "user")).toBe(false);
    expect(isPublicNkey("", "user")).toBe(false);
  });
});
