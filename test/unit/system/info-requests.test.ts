import { beforeEach, describe, expect, test } from "bun:test";
import { headerBlock } from "../../../src/protocol/headers.ts";
import { InfoRequests } from "../../../src/system/info-requests.ts";
import type { InterestStats } from "../../../src/system/server-stats.ts";
import { SystemRig, stampOf, trafficOf } from "./system-rig.ts";

let rig: SystemRig;

beforeEach(() => {
  rig = new SystemRig();
  new InfoRequests({ ...rig, systemAccount: "$SYS" });
});

function interest(subject: string, queue: string, connectionId: number): InterestStats {
  return { subject, queue, sid: "1", delivered: 0, max: 0, account: "A", connectionId };
}

const withoutToken = { userName: "", accountName: "", secondsLeft: 0 };

describe("user info requests", () => {
  test("without permissions only the names are returned", () => {
    rig.view.requesterDetails = { ...withoutToken, user: "b", permissions: null };
    expect(rig.askJson("$SYS.REQ.USER.B.INFO")).toEqual({
      server: stampOf(1),
      data: { user: "b", account: "B", account_name: "B" },
    });
  });

  test("without an account the response describes the system account", () => {
    rig.view.requesterDetails = { ...withoutToken, user: "s", permissions: null };
    expect(rig.askJson("$SYS.REQ.USER.INFO")).toMatchObject({
      data: { user: "s", account: "$SYS", account_name: "$SYS" },
    });
  });

  test("permissions are returned as configured, with times in nanoseconds", () => {
    rig.view.requesterDetails = {
      ...withoutToken,
      user: "a",
      permissions: {
        publish: { allow: ["foo.>", "_INBOX.>"], deny: ["foo.no"] },
        subscribe: { allow: ["q.> qq"], deny: [] },
        responses: { max: 3, millis: 2000 },
      },
    };
    expect(rig.askJson("$SYS.REQ.USER.A.INFO")).toMatchObject({
      data: {
        permissions: {
          publish: { allow: ["foo.>", "_INBOX.>"], deny: ["foo.no"] },
          subscribe: { allow: ["q.> qq"] },
          responses: { max: 3, ttl: 2_000_000_000 },
        },
      },
    });
  });

  test("through an import, the response describes the connection named in the request info", () => {
    rig.view.byConnection.set(7, { ...withoutToken, user: "b", permissions: null });
    const info = headerBlock([["Nats-Request-Info", '{"acc":"B","id":7}']]);
    const answer = rig.ask("$SYS.REQ.USER.B.INFO", "", info);
    expect(JSON.parse(new TextDecoder().decode(answer?.body))).toMatchObject({
      data: { user: "b", account: "B" },
    });
  });

  test("a requester that cannot be identified gets an error", () => {
    expect(rig.askJson("$SYS.REQ.USER.A.INFO")).toEqual({
      server: stampOf(1),
      error: { code: 400 },
    });
  });
});

describe("subscriber count requests", () => {
  const bodyOf = (subject: string, body: string | object, headers?: Uint8Array): string | null => {
    const answer = rig.ask(subject, body, headers);
    return answer ? new TextDecoder().decode(answer.body) : null;
  };

  test("clients are counted, and internal subscribers are not", () => {
    rig.view.interest = [interest("foo", "", 1), interest(">", "q", 2), interest(">", "", 0)];
    expect(bodyOf("$SYS.DEBUG.SUBSCRIBERS", "foo")).toBe("2");
    expect(rig.view.asked).toEqual(["$SYS foo"]);
  });

  test("a queue narrows the count", () => {
    rig.view.interest = [interest("foo", "", 1), interest("foo", "q", 2), interest("foo", "p", 3)];
    expect(bodyOf("$SYS.DEBUG.SUBSCRIBERS", " foo q ")).toBe("1");
  });

  test("a pattern counts the subscriptions that it covers", () => {
    rig.view.interest = [interest("foo.*", "", 1), interest("bar", "", 2), interest(">", "", 3)];
    expect(bodyOf("$SYS.DEBUG.SUBSCRIBERS", "foo.>")).toBe("1");
    expect(rig.view.asked).toEqual(["all of $SYS"]);
  });

  test("an imported request counts in the requester's account", () => {
    const info = headerBlock([["Nats-Request-Info", '{"acc":"A"}']]);
    bodyOf("$SYS.DEBUG.SUBSCRIBERS", "foo", info);
    expect(rig.view.asked).toEqual(["A foo"]);
  });

  test("other servers may ask for an account by name", () => {
    rig.view.accounts.set("A", trafficOf("A", 1));
    rig.view.interest = [interest("foo", "q", 1), interest("foo", "", 2)];
    const request = "$SYS.REQ.ACCOUNT.NSUBS";
    expect(bodyOf(request, { acc: "A", subject: "foo" })).toBe("2");
    expect(bodyOf(request, { acc: "A", subject: "foo", queue: btoa("q") })).toBe("1");
    expect(bodyOf(request, { acc: "B", subject: "foo" })).toBeNull();
    expect(bodyOf(request, "")).toBeNull();
    expect(bodyOf(request, "{x")).toBeNull();
  });

  test("an account without connections gets no response", () => {
    rig.view.accounts.set("A", trafficOf("A", 0));
    expect(bodyOf("$SYS.REQ.ACCOUNT.NSUBS", { acc: "A", subject: "foo" })).toBeNull();
  });

  test("a queue that is not valid base64 counts nothing", () => {
    rig.view.accounts.set("A", trafficOf("A", 1));
    rig.view.interest = [interest("foo", "q", 1)];
    expect(bodyOf("$SYS.REQ.ACCOUNT.NSUBS", { acc: "A", subject: "foo", queue: "§" })).toBeNull();
  });
});
