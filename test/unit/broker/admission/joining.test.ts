import { describe, expect, test } from "bun:test";
import { Authenticator } from "../../../../src/auth/authenticator.ts";
import { type Inquiry, Joining } from "../../../../src/broker/admission/joining.ts";
import { authTimeoutMillis } from "../../../../src/config/options/auth-timeout.ts";
import {
  defaultOptions,
  type Options,
  type UserOptions,
} from "../../../../src/config/options/options.ts";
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

/** The users of the server are these from now on. */
function reload(rig: Rig, ...users: readonly UserOptions[]): void {
  const next = { ...rig.options, ...withUsers(...users) };
  rig.broker.applyTenancy(new Authenticator(next, rig.crypto), null);
}

/** Its password is being checked. */
function judged(rig: Rig): FakeClient {
  const client = rig.client();
  client.connect({ user: "h", pass: slowPassword });
  return client;
}

const timeoutMillis = authTimeoutMillis(defaultOptions);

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

  test("is closed by the authentication timeout when the check never ends", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = judged(rig);
    rig.time.advance(timeoutMillis + 60_000);
    expect(client.hear()).toBe("-ERR 'Authentication Timeout'\r\n");
    expect(rig.broker.connections.openCount).toBe(0);
  });

  test("has only the rest of the authentication timeout for the check", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = rig.client();
    rig.time.advance(timeoutMillis - 100);
    client.connect({ user: "h", pass: slowPassword });
    rig.time.advance(200);
    expect(client.hear()).toBe("-ERR 'Authentication Timeout'\r\n");
  });

  test("is closed by the timeout too when it was connected before", () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash), user("b", "b")));
    const client = rig.client();
    expect(client.connect({ user: "b", pass: "b" })).toBe("");
    rig.time.advance(timeoutMillis * 2);
    client.say("PONG\r\n");
    expect(client.connect({ user: "h", pass: slowPassword })).toBe("");
    rig.time.advance(timeoutMillis + 100);
    expect(client.hear()).toBe("-ERR 'Authentication Timeout'\r\n");
  });

  test("is pinged like any other client once it is accepted", async () => {
    const rig = openRig(makeFabric, withUsers(user("h", slowHash)));
    const client = judged(rig);
    await rig.crypto.finishBcrypt();
    rig.time.advance(timeoutMillis + 1000);
    expect(client.hear()).toBe("PING\r\n");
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

/** Answers when told; keeps what was asked and heard. */
class PlayedInquiry implements Inquiry<string> {
  readonly asked: PromiseWithResolvers<string>[] = [];
  readonly signals: AbortSignal[] = [];
  readonly answers: string[] = [];

  ask(signal: AbortSignal): Promise<string> {
    const answer = Promise.withResolvers<string>();
    this.asked.push(answer);
    this.signals.push(signal);
    return answer.promise;
  }
  onResult(answer: string): void {
    this.answers.push(answer);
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
    const joining = new Joining<string>();
    const inquiry = new PlayedInquiry();
    expect(joining.state).toBe("greeted");
    expect(joining.ask(inquiry)).toBeNull();
    expect(joining.state).toBe("judging");
    inquiry.asked[0]?.resolve("yes");
    await settled();
    expect(inquiry.answers).toEqual(["yes"]);
    joining.joined();
    expect(joining.state).toBe("joined");
  });

  test("returns a synchronous result without entering the judging state", () => {
    const joining = new Joining<string>();
    const onResult = (): never => expect.unreachable();
    expect(joining.ask({ ask: () => "yes", onResult, failed: onResult })).toBe("yes");
    expect(joining.state).toBe("greeted");
  });

  test("aborts the earlier check when asked again, and uses only the last result", async () => {
    const joining = new Joining<string>();
    const inquiry = new PlayedInquiry();
    joining.ask(inquiry);
    joining.askAgain();
    inquiry.asked[0]?.resolve("old");
    await settled();
    expect(inquiry.signals.map(({ aborted }) => aborted)).toEqual([true, false]);
    expect(inquiry.answers).toEqual([]);
    inquiry.asked[1]?.resolve("new");
    await settled();
    expect(inquiry.answers).toEqual(["new"]);
  });

  test("aborts the check when it ends, and ignores a late result", async () => {
    const joining = new Joining<string>();
    const inquiry = new PlayedInquiry();
    joining.ask(inquiry);
    joining.end();
    inquiry.asked[0]?.resolve("late");
    await settled();
    expect(inquiry.signals[0]?.aborted).toBeTrue();
    expect(inquiry.answers).toEqual([]);
  });

  test("reports a check that fails", async () => {
    const joining = new Joining<string>();
    const inquiry = new PlayedInquiry();
    joining.ask(inquiry);
    inquiry.asked[0]?.reject("nobody there");
    await settled();
    expect(inquiry.answers).toEqual(["failed: nobody there"]);
  });
});
