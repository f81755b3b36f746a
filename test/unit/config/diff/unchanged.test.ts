import { describe, expect, test } from "bun:test";
import { atOnce } from "../../../../src/base/gradual.ts";
import { authorizationDifferences } from "../../../../src/config/diff/authorization-differences.ts";
import { sharingUnchanged } from "../../../../src/config/diff/unchanged.ts";
import { optionsOf } from "../loading.ts";

const old = optionsOf(`
  accounts {
    A { users: [{user: a, password: a}], exports: [{stream: "a.>"}] }
    B { users: [{user: b, password: b}, {user: c, password: c}], exports: [{stream: "b.>"}] }
  }`);

describe("reloaded options", () => {
  test("keep their values, and reuse the old objects that are unchanged", () => {
    const next = optionsOf(`
      accounts {
        A { users: [{user: a, password: a}], exports: [{stream: "a.>"}] }
        B { users: [{user: b, password: b}, {user: c, password: other}], exports: [{stream: "b.>"}] }
        C {}
      }`);
    const shared = atOnce(sharingUnchanged(old, next));
    expect(shared).toEqual(next);
    expect(shared.accounts[0]).toBe(old.accounts[0]);
    expect(shared.accounts[1]).not.toBe(old.accounts[1]);
    expect(shared.accounts[1]?.exports).toBe(old.accounts[1]?.exports);
    expect(shared.accounts[1]?.users[0]).toBe(old.accounts[1]?.users[0]);
    expect(shared.accounts[1]?.users[1]).toEqual(next.accounts[1]?.users[1]);
  });

  test("keep a new order", () => {
    const turned = { ...old, accounts: old.accounts.toReversed() };
    expect(atOnce(sharingUnchanged(old, turned)).accounts).toEqual(turned.accounts);
  });

  test("are compared incrementally, one step per account and user", () => {
    const users = Array.from({ length: 300 }, (_, at) => `{user: u${at}, password: p}`);
    const long = optionsOf(`accounts { A { users: [${users.join("\n")}] } }`);
    const again = structuredClone(long);
    expect([...sharingUnchanged(long, again)].length).toBeGreaterThanOrEqual(300);
    expect([...authorizationDifferences(long, again)].length).toBeGreaterThanOrEqual(300);
  });
});
