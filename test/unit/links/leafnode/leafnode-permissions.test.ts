import { expect, test } from "bun:test";
import type { SubjectLists } from "../../../../src/config/options/user-options.ts";
import {
  allowsAll,
  allowsIncoming,
  allowsOutgoing,
} from "../../../../src/links/leafnode/leafnode-permissions.ts";

const unrelated = Array.from({ length: 100 }, (_, at) => `other.${at}.x.y`);

function allows(lists: SubjectLists, subject: string): boolean[] {
  const permissions = { incoming: lists, outgoing: lists, responses: null };
  return [
    allowsIncoming(permissions, subject),
    allowsOutgoing(permissions, subject),
    allowsAll(lists, subject),
  ];
}

test("an entry means the same in a long list as in a short one", () => {
  const subjects = ["a", "*", "a.b", "a.ü", "a.*", "*.b", "a.>", "a.b.c", "a..b", "a.>.b"];
  for (const entry of [...subjects, ">", "a.b queue", "a.> v1.*", "a\u00a0b"]) {
    const long = [...unrelated, entry];
    for (const subject of subjects) {
      expect(allows({ allow: long, deny: [] }, subject)).toEqual(
        allows({ allow: [entry], deny: [] }, subject),
      );
      expect(allows({ allow: null, deny: long }, subject)).toEqual(
        allows({ allow: null, deny: [entry] }, subject),
      );
    }
  }
});

test("a subscription is compared only with the entries of a long list that overlap it", () => {
  const read = new Set<string | symbol>();
  const list = new Proxy(unrelated, {
    get(target, key) {
      read.add(key);
      return Reflect.get(target, key);
    },
  });
  allows({ allow: list, deny: list }, "first");
  read.clear();
  expect(allows({ allow: list, deny: list }, "other.70.x.y")).toEqual([false, false, false]);
  expect([...read]).toEqual(["length", "70"]);
});
