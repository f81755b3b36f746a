import { describe, expect, test } from "bun:test";
import { maxGuessesPerAddress } from "../../../src/auth/hash-checks.ts";
import { isSameText, Password } from "../../../src/auth/password.ts";
import { TestCrypto } from "./test-crypto.ts";

const crypto = new TestCrypto();
const hash = "$2a$04$iPmb9ha4/eFTH3Vvizumtegf0mQwTn4zJTi0nYm8xHsg337PxnArm";

describe("a secret", () => {
  test("is treated as bcrypt if it has a bcrypt prefix", () => {
    for (const letter of ["a", "b", "x", "y"]) {
      expect(new Password(`$2${letter}$10$x`, crypto).isBcrypt).toBe(true);
    }
    for (const plain of ["$2c$10$x", "$2a$1$x", "2a$10$x", "$2a10", "secret", "", "$"]) {
      expect(new Password(plain, crypto).isBcrypt).toBe(false);
    }
  });

  test("is compared in full if it is plaintext", () => {
    const password = new Password("s3cret", crypto);
    expect(password.matches("s3cret")).toBe(true);
    expect(password.matches("s3cre")).toBe(false);
    expect(password.matches("s3crett")).toBe(false);
    expect(password.matches("")).toBe(false);
    expect(new Password("", crypto).matches("")).toBe(true);
  });

  test("is verified by bcrypt if hashed, and the hash itself is not accepted as the password", async () => {
    const password = new Password(hash, crypto);
    expect(await password.matches("s3cret")).toBe(true);
    expect(await password.matches("wrong")).toBe(false);
    expect(await password.matches(hash)).toBe(false);
  });

  test("cannot be read back", () => {
    const shown =
      Bun.inspect(new Password("s3cret", crypto)) + JSON.stringify(new Password("s3cret", crypto));
    expect(shown).not.toContain("s3cret");
  });
});

test("strings compare equal only if they are identical", () => {
  expect(isSameText("a", "a", crypto)).toBe(true);
  expect(isSameText("a", "ab", crypto)).toBe(false);
});

describe("the checks of a bcrypt hash", () => {
  function open(): [Password, TestCrypto] {
    const counting = new TestCrypto();
    return [new Password(hash, counting), counting];
  }

  test("cost one hash for all clients with the right secret, and one for each wrong guess", async () => {
    const [password, counting] = open();
    const crowd = Array.from({ length: 1000 }, () => password.matches("s3cret"));
    expect(new Set(await Promise.all(crowd))).toEqual(new Set([true]));
    expect([password.matches("s3cret"), counting.bcryptChecks]).toEqual([true, 1]);
    expect([await password.matches("x"), await password.matches("x")]).toEqual([false, false]);
    expect(await password.matchesFor(false, "s3cret", { address: "" })).toBe(false);
    expect(counting.bcryptChecks).toBe(4);
  });

  test("are skipped only if all their clients have left, and no delay has revealed the result", async () => {
    const [password, counting] = open();
    const leaveAfter = (...secrets: string[]): unknown[] => {
      const leaving = new AbortController();
      const { signal } = leaving;
      const matches = secrets.map((secret) => password.matches(secret, { address: "", signal }));
      leaving.abort();
      return matches;
    };
    leaveAfter("running", "skipped", "s3cret");
    const staying = password.matches("s3cret");
    leaveAfter("s3cret");
    expect([await staying, counting.bcryptChecks]).toEqual([true, 2]);
    await Promise.all(leaveAfter("a", "b", "c"));
    expect(counting.bcryptChecks).toBe(5);
  });

  test("turn away only the address that has too many guesses waiting", async () => {
    const [password, counting] = open();
    await password.matches("s3cret");
    counting.verifyBcrypt = async () => false;
    const guesser = { address: "a" };
    const guesses = Array.from({ length: maxGuessesPerAddress }, (_, at) =>
      password.matches(`${at}`, guesser),
    );
    expect(password.matches("s3cret", guesser)).toBeNull();
    expect(password.matches("s3cret", { address: "b" })).toBe(true);
    await Promise.all(guesses);
    expect(password.matches("s3cret", guesser)).toBe(true);
  });
});
