import { describe, expect, test } from "bun:test";
import { isLimitReached, payloadLimit, subscriptionLimit } from "../../../src/accounts/limits.ts";
import { Permissions } from "../../../src/accounts/permissions.ts";
import { noLimits } from "../../../src/config/options/options.ts";
import type { PermissionOptions } from "../../../src/config/options/user-options.ts";

function permissions(parts: Partial<PermissionOptions>): Permissions {
  return new Permissions({
    publish: { allow: null, deny: [] },
    subscribe: { allow: null, deny: [] },
    responses: null,
    ...parts,
  });
}

describe("permissions", () => {
  test("an allow list permits matching subjects, and a deny list overrides it", () => {
    const rules = permissions({ subscribe: { allow: ["a.>", "b"], deny: ["a.secret"] } });
    expect(rules.maySubscribe("a.x", "")).toBe(true);
    expect(rules.maySubscribe("a.secret", "")).toBe(false);
    expect(rules.maySubscribe("c", "")).toBe(false);
  });

  test("an entry with a queue allows that queue only", () => {
    const rules = permissions({ subscribe: { allow: ["a q1"], deny: [] } });
    expect(rules.maySubscribe("a", "q1")).toBe(true);
    expect(rules.maySubscribe("a", "q2")).toBe(false);
    expect(rules.maySubscribe("a", "")).toBe(false);
  });

  test("a wildcard that overlaps denied subjects is filtered at delivery", () => {
    const rules = permissions({ subscribe: { allow: null, deny: ["a.secret"] } });
    expect(rules.needsDenyFilter("a.*")).toBe(true);
    expect(rules.needsDenyFilter("b.*")).toBe(false);
    expect(rules.needsDenyFilter("a.x")).toBe(false);
    expect(rules.spec().subscribeDeny).toContain("a.secret");
    expect(rules.deniesDelivery("$MQTT.rmsgs.a.secret", "")).toBe(true);
    expect(rules.deniesDelivery("$MQTT.rmsgs.a.open", "")).toBe(false);
  });

  test("a user with only allow_responses may publish nothing else", () => {
    const responses = { max: 1, millis: 1000 };
    const rules = permissions({ responses });
    expect(rules.spec()).toEqual({
      publishAllow: [],
      publishDeny: [],
      subscribeDeny: [],
      readable: null,
      responses,
    });
  });

  test("mayPublish considers only the allow and deny lists", () => {
    const rules = permissions({ publish: { allow: ["a.*", "b"], deny: ["a.no"] } });
    expect(["a.x", "b", "a.no", "c"].map((subject) => rules.mayPublish(subject))).toEqual([
      true,
      true,
      false,
      false,
    ]);
    expect(permissions({}).mayPublish("any")).toBe(true);
    expect(permissions({ responses: { max: 1, millis: 1 } }).mayPublish("any")).toBe(false);
  });

  test("denied subjects are not delivered to allowed subscriptions", () => {
    const rules = permissions({ subscribe: { allow: null, deny: ["a.no", "a.mine q"] } });
    expect(rules.deniesDelivery("a.no", "")).toBe(true);
    expect(rules.deniesDelivery("a.x", "")).toBe(false);
    expect(rules.deniesDelivery("a.mine", "")).toBe(false);
    expect(rules.deniesDelivery("a.mine", "q")).toBe(true);
  });

  test("entries that are not valid subjects are ignored", () => {
    const rules = permissions({ publish: { allow: ["a", "b..c"], deny: ["d q", ""] } });
    expect(rules.spec().publishAllow).toEqual(["a"]);
    expect(rules.spec().publishDeny).toEqual(["d"]);
  });
});

describe("limits", () => {
  test("the lower of two limits applies, and unlimited stays unlimited", () => {
    expect(isLimitReached(-1, 1000)).toBe(false);
    expect(isLimitReached(2, 1)).toBe(false);
    expect(isLimitReached(2, 2)).toBe(true);
    expect(payloadLimit(1000, noLimits)).toBe(1000);
    expect(payloadLimit(1000, { ...noLimits, maxPayload: 10 })).toBe(10);
    expect(subscriptionLimit(0, { ...noLimits, maxSubscriptions: 3 })).toBe(3);
    expect(subscriptionLimit(2, { ...noLimits, maxSubscriptions: 3 })).toBe(2);
  });
});

test.each(["\u3000", "\xa0", "\u2028", "\ufeff"])(
  "a deny entry with the space %j denies its own subject",
  (space) => {
    const subject = `e.a${space}b`;
    const lists = { allow: null, deny: [subject] };
    const user = permissions({ publish: lists, subscribe: lists });
    expect([user.mayPublish(subject), user.maySubscribe(subject, "")]).toEqual([false, false]);
    expect([user.mayPublish("e.a"), user.maySubscribe("e.a", "")]).toEqual([true, true]);
  },
);
