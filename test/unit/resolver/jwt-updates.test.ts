import { beforeEach, describe, expect, spyOn, test } from "bun:test";
import { previewJwt } from "../../../src/auth/jwt/jwt.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { JwtDirectory } from "../../../src/resolver/jwt-directory.ts";
import { JwtUpdates, type PushTarget } from "../../../src/resolver/jwt-updates.ts";
import { FullResolver } from "../../../src/resolver/resolvers.ts";
import { SimulatedDisk } from "../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { signToken, type TestAccount, TestOperator } from "../../support/tokens.ts";

const issuedAt = 1_700_000_000;
const crypto = new BunCrypto();

describe("JWTs received from other servers", () => {
  let operator: TestOperator;
  let account: TestAccount;
  let time: SimulatedTime;
  let directory: JwtDirectory;
  let tokens: JwtUpdates;
  let inForce: string[];

  beforeEach(() => {
    operator = new TestOperator();
    account = operator.account("A");
    time = new SimulatedTime(0);
    directory = openDirectory();
    tokens = new JwtUpdates(targetOf(directory), { crypto, log: new SilentLog() });
    inForce = [];
  });

  function openDirectory(deletion: "removes" | "renames" = "removes"): JwtDirectory {
    const disk = new SimulatedDisk({ random: new SimulatedRandom(1), timers: time });
    const waits = { intervalMillis: 60_000, timeoutMillis: 1000 };
    const options = { kind: "full", directory: "/jwt", deletion, limit: 0 } as const;
    const opened = new JwtDirectory({ disk, crypto, clock: time }, { ...options, ...waits });
    opened.open();
    return opened;
  }

  function targetOf(kept: JwtDirectory): PushTarget {
    return {
      systemAccount: operator.system.id,
      directory: kept,
      trusts: (issuer) => issuer === operator.keys.getPublicKey(),
      keyOf: () => undefined,
      preview: (text) => previewJwt("account", text, crypto),
      isKnown: () => true,
      runningFetch: () => null,
      errorOf: (_, text) => (text.startsWith("eyJ") ? null : "no token"),
      updateErrorOf: () => null,
      exchange: async (_, text, keep) => {
        await keep();
        inForce.push(text);
        return null;
      },
      drop: () => Promise.resolve(),
    };
  }

  /** Lets all pending disk operations complete. */
  async function settle(): Promise<void> {
    for (let turn = 0; turn < 20; turn++) {
      await new Promise((resolve) => setImmediate(resolve));
      time.advance(20);
    }
  }

  async function merge(...texts: readonly string[]): Promise<void> {
    for (const text of texts) {
      tokens.merge(account.id, text);
    }
    await settle();
  }

  const tokenOf = (age: number, name = "A"): string =>
    account.token({}, { iat: issuedAt - age, name });

  test("are accepted if they are newer", async () => {
    const [older, newer] = [tokenOf(10), tokenOf(0)];
    await merge(older, newer, older, newer, "damaged");
    expect(inForce).toEqual([older, newer]);
    expect(directory.fetch(account.id)).toBe(newer);
  });

  test("issued in the same second resolve to the same one in either order", async () => {
    const [one, two] = [tokenOf(0, "one"), tokenOf(0, "two")];
    await merge(one, two);
    const kept = directory.fetch(account.id);
    await merge(two, one);
    expect(directory.fetch(account.id)).toBe(kept);
    expect(kept).toBe([one, two].sort()[1] ?? "");
  });

  const exportRevoking = (revocations: object): object[] => [
    { subject: "a", type: "stream", token_req: true, revocations },
  ];
  test.each([
    ["a first user", {}, { revocations: { U1: 5 } }],
    ["another user", { revocations: { U1: 9 } }, { revocations: { U1: 9, U2: 5 } }],
    ["a later time", { revocations: { U1: 5 } }, { revocations: { U1: 6 } }],
    ["all users", { revocations: { U1: 5, U2: 5 } }, { revocations: { "*": 5 } }],
    ["an activation", { exports: exportRevoking({}) }, { exports: exportRevoking({ A1: 5 }) }],
  ])(
    "issued in the same second resolve to the one that revokes more: %s",
    async (_, less, more) => {
      const lax = account.token(less, { iat: issuedAt, jti: "B" });
      // The text alone would decide against the revocation.
      const strict = account.token(more, { iat: issuedAt, jti: "A" });
      expect(lax > strict).toBeTrue();
      await merge(lax, strict, lax);
      expect(inForce).toEqual([lax, strict]);
    },
  );

  test("do not restore a deleted account, at once or later", async () => {
    const text = tokenOf(0);
    await merge(text);
    const subject = operator.keys.getPublicKey();
    const nats = { accounts: [account.id] };
    const removal = tokens.remove(signToken(operator.keys, { kind: "generic", subject, nats }));
    await settle();
    expect((await removal).isDone).toBe(true);
    const ask = (): Promise<string> => Promise.resolve(text);
    const full = new FullResolver(directory, 1000, { ask, isGood: () => true });
    expect(await full.fetch(account.id)).toBeNull();
    await merge(text);
    expect(directory.fetch(account.id)).toBeNull();
    time.advance(10_000);
    const found = full.fetch(account.id);
    await settle();
    expect([await found, directory.fetch(account.id)]).toEqual([null, null]);
  });

  test("do not repeat a hard delete that a push of the same JWT has undone", async () => {
    const text = tokenOf(20);
    const requestOf = (age: number): string =>
      signToken(operator.keys, {
        kind: "generic",
        subject: operator.keys.getPublicKey(),
        nats: { accounts: [account.id] },
        more: { iat: issuedAt - age },
      });
    await merge(text);
    const answers = Promise.all([tokens.remove(requestOf(10)), tokens.update(null, text)]);
    tokens.mergeDeletion(account.id, requestOf(10), true);
    await settle();
    expect((await answers).map(({ isDone }) => isDone)).toEqual([true, true]);
    expect([directory.fetch(account.id), tokens.deletionOf(account.id)]).toEqual([text, null]);
    tokens.mergeDeletion(account.id, requestOf(5), true);
    await settle();
    expect([directory.fetch(account.id), tokens.deletionOf(account.id)]).toEqual([
      null,
      requestOf(5),
    ]);
  });

  test.each(["renames", "removes"] as const)(
    "never restore a deleted account: %s",
    async (kind) => {
      directory = openDirectory(kind);
      tokens = new JwtUpdates(targetOf(directory), { crypto, log: new SilentLog() });
      const parts = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
      const more = { iat: issuedAt - 5 };
      const removal = tokens.remove(signToken(operator.keys, { kind: "generic", ...parts, more }));
      await settle();
      expect((await removal).isDone).toBe(true);
      time.advance(10_000);
      const ask = (): Promise<string> => Promise.resolve(tokenOf(10));
      const found = new FullResolver(directory, 1000, { ask, isGood: () => true }).fetch(
        account.id,
      );
      await merge(tokenOf(10), tokenOf(0));
      expect([await found, inForce]).toEqual([null, [tokenOf(0)]]);
    },
  );

  test.each(["renames", "removes"] as const)(
    "do not restore an account that was deleted before this server joined: %s",
    async (kind) => {
      directory = openDirectory(kind);
      tokens = new JwtUpdates(targetOf(directory), { crypto, log: new SilentLog() });
      const requestOf = ({ keys }: TestOperator, iat: number): string =>
        signToken(keys, {
          kind: "generic",
          subject: keys.getPublicKey(),
          nats: { accounts: [account.id] },
          more: { iat },
        });
      const request = requestOf(operator, issuedAt - 5);
      tokens.mergeDeletion(account.id, request, false);
      tokens.mergeDeletion(account.id, requestOf(new TestOperator(), issuedAt + 5), false);
      await merge(tokenOf(10));
      expect([inForce, tokens.deletionOf(account.id)]).toEqual([[], request]);
      const reissued = tokenOf(0);
      await merge(reissued);
      expect(inForce).toEqual([reissued]);
    },
  );

  test.each([
    "deleted restored",
    "restored deleted",
    "stored deleted restored deleted",
    "stored restored deleted",
    "restored again restored stored",
    "deleted again restored",
  ])("undo a hard delete, but not a later one, in any order: %s", async (order) => {
    const text = tokenOf(20);
    const parts = { subject: operator.keys.getPublicKey(), nats: { accounts: [account.id] } };
    const requestOf = (age: number): string =>
      signToken(operator.keys, { kind: "generic", ...parts, more: { iat: issuedAt - age } });
    const steps: Record<string, () => void> = {
      stored: () => tokens.merge(account.id, text),
      deleted: () => tokens.mergeDeletion(account.id, requestOf(10), true),
      restored: () => tokens.mergeRestored(account.id, text, requestOf(10)),
      again: () => tokens.mergeDeletion(account.id, requestOf(9), true),
    };
    for (const step of order.split(" ")) {
      steps[step]?.();
      await settle();
    }
    expect(directory.fetch(account.id)).toBe(order.includes("again") ? null : text);
  });

  function deletionOf(accounts: readonly string[], age: number): string {
    const parts = { subject: operator.keys.getPublicKey(), nats: { accounts } };
    return signToken(operator.keys, { kind: "generic", ...parts, more: { iat: issuedAt - age } });
  }

  /** Queues the merges of a peer's old deletions, and returns the deleted accounts. */
  function mergeOldDeletions(): readonly string[] {
    const names = Array.from({ length: 5 }, (_, at) => operator.account(`OLD${at}`).id);
    for (const name of names) {
      tokens.mergeDeletion(name, deletionOf([name], 100), true);
    }
    return names;
  }

  test("delay a push by at most one merge", async () => {
    const names = mergeOldDeletions();
    const merged = tokens.update(null, tokenOf(0)).then(() => tokens.listDeleted().length);
    await settle();
    expect(await merged).toBeLessThanOrEqual(1);
    expect(tokens.listDeleted().toSorted()).toEqual(names.toSorted());
  });

  test.each(["renames", "removes"] as const)(
    "still delete an account whose stale push has overtaken its deletion: %s",
    async (kind) => {
      directory = openDirectory(kind);
      const dropped: string[] = [];
      const drop = async (name: string): Promise<void> => void dropped.push(name);
      tokens = new JwtUpdates({ ...targetOf(directory), drop }, { crypto, log: new SilentLog() });
      const stale = tokenOf(20);
      mergeOldDeletions();
      tokens.mergeDeletion(account.id, deletionOf([account.id], 10), kind === "removes");
      void tokens.update(null, stale);
      await settle();
      expect([inForce, dropped, tokens.lookup(account.id)]).toEqual([[stale], [account.id], null]);
    },
  );

  test.each([
    ["removes", 1],
    ["renames", 0],
  ] as const)(
    "for a deleted account are logged once if a push restores it: %s",
    async (kind, lines) => {
      const log = new SilentLog();
      using warn = spyOn(log, "warn");
      directory = openDirectory(kind);
      tokens = new JwtUpdates(targetOf(directory), { crypto, log });
      const text = tokenOf(20);
      void tokens.remove(deletionOf([account.id], 10));
      // This JWT may have been in flight during the deletion.
      await merge(text);
      expect(warn).not.toHaveBeenCalled();
      time.advance(10_000);
      await merge(text);
      await merge(text);
      expect(warn.mock.calls.join("\n").split(account.id)).toHaveLength(lines + 1);
      expect(inForce).toEqual([]);
    },
  );

  test("need no exchange between equal directories, which have equal digests", async () => {
    const other = openDirectory();
    const empty = directory.digest;
    const kept = [account, operator.account("B")].map((one) => [one.id, one.token()] as const);
    for (const [id, text] of kept) {
      directory.saveNow(id, text);
    }
    for (const [id, text] of kept.toReversed()) {
      other.saveNow(id, text);
    }
    expect(directory.digest).toEqual(other.digest);
    expect(directory.digest).not.toEqual(empty);
    const removals = kept.map(([id]) => directory.remove(id));
    await settle();
    await Promise.all(removals);
    expect(directory.digest).toEqual(empty);
  });
});
