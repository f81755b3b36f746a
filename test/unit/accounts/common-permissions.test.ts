import { expect, test } from "bun:test";
import { commonPermissions } from "../../../src/accounts/common-permissions.ts";
import { Permissions } from "../../../src/accounts/permissions.ts";
import {
  allPermissions,
  type PermissionOptions,
  type SubjectLists,
} from "../../../src/config/options/user-options.ts";

const allows = [null, [], ["a.*"], ["*.b", "c"], ["c"], ["a.> q1"], ["*.b *"], ["a.b q2"]];
const lists: readonly SubjectLists[] = allows.flatMap((allow) =>
  [[], ["a.c"]].map((deny) => ({ allow, deny })),
);
const subjects = ["a.b", "a.c", "b.b", "c", "d"];

function decisionsOf(options: PermissionOptions | null): readonly boolean[] {
  const permissions = new Permissions(options ?? allPermissions);
  return subjects.flatMap((subject) => [
    permissions.mayPublish(subject),
    ...["", "q1", "q2"].map((queue) => permissions.maySubscribe(subject, queue)),
  ]);
}

test("the common permissions allow exactly what both sets allow", () => {
  const all = [null, ...lists.map((one) => ({ publish: one, subscribe: one, responses: null }))];
  for (const former of all) {
    for (const next of all) {
      const before = decisionsOf(former);
      const both = decisionsOf(next).map((isAllowed, at) => isAllowed && before[at] === true);
      expect([former, next, decisionsOf(commonPermissions(former, next))]).toEqual([
        former,
        next,
        both,
      ]);
    }
  }
});

test("a service keeps replying unless the new permissions only withdraw that", () => {
  const responses = { max: 1, millis: 1000 };
  const service = { ...allPermissions, responses };
  const allowing = (...allow: string[]): PermissionOptions => ({
    ...allPermissions,
    publish: { allow, deny: [] },
  });
  const responsesOf = (former: PermissionOptions, next: PermissionOptions): unknown =>
    commonPermissions(former, next)?.responses;
  expect(responsesOf(allowing("_INBOX.>"), service)).toBe(responses);
  expect(responsesOf(service, allowing("_INBOX.>"))).toBe(responses);
  expect(responsesOf(service, allPermissions)).toBe(responses);
  expect(responsesOf({ ...allowing("a"), responses }, allowing("a"))).toBeNull();
});

test("a set that the other includes is returned itself, so that pending replies stay permitted", () => {
  const service = { ...allPermissions, responses: { max: 1, millis: 1000 } };
  const allowing = (...allow: string[]): PermissionOptions => ({
    ...service,
    publish: { allow, deny: [] },
  });
  for (const [narrow, wide] of [
    [service, allowing("a")],
    [allowing("a", "b.c"), allowing("b.*", "a")],
  ] as const) {
    expect(commonPermissions(narrow, wide)).toBe(narrow);
    expect(commonPermissions(wide, narrow)).toBe(narrow);
  }
  expect(commonPermissions(service, { ...allowing("_INBOX.>"), responses: null })).toBe(service);
  const denying = { ...allPermissions, publish: { allow: null, deny: ["a"] } };
  expect(commonPermissions(service, denying)).toBe(service);
});

test("the connections of one user share one result", () => {
  const former = { ...allPermissions, publish: { allow: ["a.*"], deny: [] } };
  const next = { ...allPermissions, publish: { allow: ["*.b"], deny: [] } };
  expect(commonPermissions(former, next)).toBe(commonPermissions(former, next));
});

test("lists in which every pair overlaps have a result in proportion to their length", () => {
  const allowing = (patternAt: (index: number) => string): PermissionOptions => ({
    ...allPermissions,
    publish: { allow: Array.from({ length: 500 }, (_, at) => patternAt(at)), deny: [] },
  });
  const common = commonPermissions(
    allowing((at) => `${at}.*`),
    allowing((at) => `*.${at}`),
  );
  expect(common?.publish.allow).toContain("0.499");
  expect(common?.publish.allow?.length).toBeLessThan(6000);
});
