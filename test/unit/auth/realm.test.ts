import { expect, test } from "bun:test";
import { KnownUsers } from "../../../src/auth/realm.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { optionsOf } from "../config/loading.ts";

test("users are indexed incrementally, and then looked up directly", () => {
  const names = Array.from({ length: 100 }, (_, at) => `u${at}`);
  const options = optionsOf(
    `accounts { A { users: [${names.map((user) => `{user: ${user}, password: p}`).join(", ")}] } }`,
  );
  let hashed = 0;
  const crypto = new BunCrypto();
  const counting = Object.assign(Object.create(crypto) as BunCrypto, {
    sha256: (bytes: Uint8Array) => {
      hashed += 1;
      return crypto.sha256(bytes);
    },
  });
  const users = new KnownUsers(counting);
  const preparing = users.prepare(options);
  for (let part = preparing.next(), before = hashed; part.done !== true; part = preparing.next()) {
    expect(hashed - before).toBeLessThanOrEqual(1);
    before = hashed;
  }
  const all = hashed;
  const list = users.of(options);
  expect(users.of(options)).toBe(list);
  expect(list.byName("u99")?.account).toBe("A");
  expect(hashed).toBe(all);
  expect(all).toBeGreaterThanOrEqual(100);
});
