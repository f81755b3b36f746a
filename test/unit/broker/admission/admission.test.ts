import { describe, expect, spyOn, test } from "bun:test";
import { Authenticator } from "../../../../src/auth/authenticator.ts";
import { maxGuessesPerAddress } from "../../../../src/auth/hash-checks.ts";
import {
  type AuthenticationCheck,
  AuthenticationProgress,
} from "../../../../src/broker/admission/admission.ts";
import {
  authTimeoutMillis,
  maxLoginQueueMillis,
} from "../../../../src/config/options/auth-timeout.ts";
import { defaultOptions, type Options } from "../../../../src/config/options/options.ts";
import type { UserOptions } from "../../../../src/config/options/user-options.ts";
import {
  bytesOf,
  type FakeClient,
  fabrics,
  openRig,
  type Rig,
  slowHash,
  slowPassword,
} from "../broker-rig.ts";

function user(name: string, password: string): UserOptions {
  return { name, password, nkey: null, permissions: null, allowedConnectionTypes: [] };
}

function withUsers(...users: readonly UserOptions[]): Partial<Options> {
  return { authorization: { ...defaultOptions.authorization, users } };
}

/** Replaces the server's users. */
function reload(rig: Rig, ...users: readonly UserOptions[]): void {
  const next = { ...rig.options, ...withUsers(...users) };
  rig.broker.applyAuthentication(new Authenticator(next, rig.crypto), null);
}

/** Returns a client whose password check is in progress. */
function judged(rig: Rig): FakeClient {
  const client = rig.client();
  client.connect({ user: "h", pass: slowPassword });
  return client;
}

const timeoutMillis = authTimeoutMillis(defaultOptions);
const unavailable = "-ERR 'Login Temporarily Unavailable'\r\n";

describe.each(fabrics)("a client whose password is being checked over %s", (_name, makeFabric) => {
  test("is refused when a reload removed the user", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash), user("b", "b")));
    const client = judged(rig);
    reload(rig, user("b", "b"));
    await rig.crypto.finishBcrypt();
    expect(client.hear() + client.say("PING\r\n")).toContain("Authorization Violation");
  });

  test("is checked against the password of the new configuration", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const [former, renewed] = [judged(rig), rig.client()];
    renewed.connect({ user: "h", pass: "other" });
    reload(rig, user("h", "other"));
    await rig.crypto.finishBcrypt();
    expect(former.hear()).toBe("-ERR 'Authorization Violation'\r\n");
    expect(renewed.say("PING\r\n")).toBe("PONG\r\n");
  });

  test("is accepted if the reload did not change its user", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = judged(rig);
    reload(rig, user("h", slowHash), user("b", "b"));
    await rig.crypto.finishBcrypt();
    expect(client.say("PING\r\n")).toBe("PONG\r\n");
  });

  test("is told to retry when the check never ends", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = judged(rig);
    rig.time.advance(timeoutMillis + 60_000);
    expect(client.hear()).toBe(unavailable);
    expect(rig.broker.connections.open.size).toBe(0);
  });

  test("is not closed by the authentication timeout", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = rig.client();
    rig.time.advance(timeoutMillis - 100);
    client.connect({ user: "h", pass: slowPassword });
    rig.time.advance(timeoutMillis * 5);
    await rig.crypto.finishBcrypt();
    expect(client.say("PING\r\n")).toBe("PONG\r\n");
  });

  test("is told to retry if too many guesses wait", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    for (let guess = 0; guess < maxGuessesPerAddress; guess++) {
      expect(rig.client().connect({ user: "h", pass: `${guess}` })).toBe("");
    }
    expect(rig.client().connect({ user: "h", pass: slowPassword })).toBe(unavailable);
    expect(rig.log.has("authentication error")).toBe(false);
  });

  test("is told to retry too when it was connected before", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash), user("b", "b")));
    const client = rig.client();
    expect(client.connect({ user: "b", pass: "b" })).toBe("");
    rig.time.advance(timeoutMillis * 2);
    client.say("PONG\r\n");
    expect(client.connect({ user: "h", pass: slowPassword })).toBe("");
    rig.time.advance(timeoutMillis + maxLoginQueueMillis + 100);
    expect(client.hear()).toBe(unavailable);
  });

  test("is pinged like any other client once it is accepted", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = judged(rig);
    await rig.crypto.finishBcrypt();
    rig.time.advance(timeoutMillis + 1000);
    expect(client.hear()).toBe("PING\r\n");
  });
});

describe("a CONNECT that the server may not have read", () => {
  const open = (): Rig =>
    openRig(fabrics[0]?.[1] ?? expect.unreachable(), withUsers(user("b", "b")));

  function checkOtherLogin(rig: Rig): void {
    using _check = spyOn(rig.crypto, "equalInConstantTime").mockImplementation(() => {
      rig.time.spend(timeoutMillis / 2);
      return true;
    });
    rig.client().connect({ user: "b", pass: "b" });
    rig.time.advance(timeoutMillis / 2 + 100);
  }

  function stall(rig: Rig): void {
    rig.time.spend(timeoutMillis + 500);
    rig.time.advance(1);
  }

  test.each([
    ["other logins", checkOtherLogin],
    ["a long turn", stall],
  ])("gets more time after %s", (_, delay) => {
    const rig = open();
    const [client, silent] = [rig.client(), rig.client()];
    delay(rig);
    expect(client.connect({ user: "b", pass: "b" })).toBe("");
    expect(client.say("PING\r\n")).toBe("PONG\r\n");
    rig.time.advance(timeoutMillis + 100);
    expect(silent.hear()).toBe("-ERR 'Authentication Timeout'\r\n");
  });

  test("is not awaited without end", () => {
    const rig = open();
    const silent = rig.client();
    for (let millis = 0; millis <= maxLoginQueueMillis; millis += timeoutMillis) {
      stall(rig);
    }
    expect(silent.hear()).toBe(unavailable);
  });
});

test("a client behind a proxy gets the full authentication timeout, and no more", () => {
  const make = fabrics[0]?.[1];
  const rig = openRig(make ?? expect.unreachable(), {
    ...withUsers(user("b", "b")),
    proxyProtocol: true,
  });
  const client = rig.client();
  rig.time.advance(timeoutMillis + 500);
  client.socket.handlers?.data(bytesOf("PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"));
  rig.time.advance(timeoutMillis - 100);
  expect(client.hear()).toBe("");
  rig.time.advance(200);
  expect(client.hear()).toBe("-ERR 'Authentication Timeout'\r\n");
});

/** An authentication check that completes when the test says so, and records its calls. */
class PlayedInquiry implements AuthenticationCheck<string> {
  readonly pending: PromiseWithResolvers<string>[] = [];
  readonly signals: AbortSignal[] = [];
  readonly answers: string[] = [];

  run(signal: AbortSignal): Promise<string> {
    const outcome = Promise.withResolvers<string>();
    this.pending.push(outcome);
    this.signals.push(signal);
    return outcome.promise;
  }
  onResult(outcome: string): void {
    this.answers.push(outcome);
  }
  failed(failure: unknown): void {
    this.answers.push(`failed: ${String(failure)}`);
  }
}

async function settled(): Promise<void> {
  for (let step = 0; step < 10; step++) {
    await Promise.resolve();
  }
}

describe("joining", () => {
  test("moves from greeted through judging to joined", async () => {
    const progress = new AuthenticationProgress<string>();
    const check = new PlayedInquiry();
    expect(progress.state).toBe("greeted");
    expect(progress.run(check)).toBeNull();
    expect(progress.state).toBe("judging");
    check.pending[0]?.resolve("yes");
    await settled();
    expect(check.answers).toEqual(["yes"]);
    progress.joined();
    expect(progress.state).toBe("joined");
  });

  test("returns a synchronous result without entering the judging state", () => {
    const progress = new AuthenticationProgress<string>();
    const onResult = (): never => expect.unreachable();
    expect(progress.run({ run: () => "yes", onResult, failed: onResult })).toBe("yes");
    expect(progress.state).toBe("greeted");
  });

  test("aborts the earlier check when asked again, and uses only the last result", async () => {
    const progress = new AuthenticationProgress<string>();
    const check = new PlayedInquiry();
    progress.run(check);
    progress.restart();
    check.pending[0]?.resolve("old");
    await settled();
    expect(check.signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(check.answers).toEqual([]);
    check.pending[1]?.resolve("new");
    await settled();
    expect(check.answers).toEqual(["new"]);
  });

  test("aborts the check when it ends, and ignores a late result", async () => {
    const progress = new AuthenticationProgress<string>();
    const check = new PlayedInquiry();
    progress.run(check);
    progress.end();
    check.pending[0]?.resolve("late");
    await settled();
    expect(check.signals[0]?.aborted).toBeTrue();
    expect(check.answers).toEqual([]);
  });

  test("reports a check that fails", async () => {
    const progress = new AuthenticationProgress<string>();
    const check = new PlayedInquiry();
    progress.run(check);
    check.pending[0]?.reject("nobody there");
    await settled();
    expect(check.answers).toEqual(["failed: nobody there"]);
  });
});
