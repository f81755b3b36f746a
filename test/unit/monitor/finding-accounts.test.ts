// Tests that every finding has the right account, and that each account has a list of its own.

import { expect, test } from "bun:test";
import { FindingLists } from "../../../src/dashboard/cluster/finding-lists.ts";
import { Fields } from "../../../src/formats/json-fields.ts";
import { replicaDiverged } from "../../../src/monitor/diagnosis/cluster-checks.ts";
import { accountOf } from "../../../src/monitor/diagnosis/finding-accounts.ts";
import { checkClientRejections } from "../../../src/monitor/diagnosis/rejection-checks.ts";
import {
  checkHealth,
  pacedPublisher,
  unloadableAccount,
} from "../../../src/monitor/diagnosis/server-checks.ts";
import { leaderless } from "../../../src/monitor/diagnosis/stream-checks.ts";

test("a finding about a server has no account, even if it names one", () => {
  expect(accountOf({ ...leaderless({ account: "A", name: "S" }), check: "disk_slow" })).toBe("");
});

test.each([
  "could not be recovered",
  "write error",
  "is not served: the cluster has",
  "is not current: stream catching up",
  "is not current: stream catching up: the replica needs",
  "is not current: data contradicts its group",
  "is not current: refused for running",
  "has an unknown problem",
])("the health error '%s' has the account of its stream", (error) => {
  const errors = [{ account: "A", error }, { error }];
  const warnings = [{ type: "CONSUMER", account: "B", error }];
  expect(Array.from(checkHealth(new Fields({ errors, warnings })), accountOf)).toEqual([
    "A",
    "",
    "B",
  ]);
});

test("the account of a finding does not depend on the characters in its name", () => {
  const account = "A' on 'B > 日本";
  const findings = [
    ...checkClientRejections([{ cause: "payload", target: account, count: 1, lastMillis: 0 }]),
    unloadableAccount({ account, reason: "", isOutOfDate: false }),
    replicaDiverged({ subject: "", account, directory: "" }),
    leaderless({ account, name: "S" }),
  ];
  expect(findings.map(accountOf)).toEqual([account, account, account, account]);
});

test.each([
  ["A", "A", true],
  ["A", "", true],
  ["", "B", true],
  ["A", "B", false],
])(
  "a slow reader in '%s' with a publisher in '%s' names it: %p",
  (account, publisherAccount, isNamed) => {
    const finding = pacedPublisher({
      cid: 1,
      receiver: "ann",
      publisher: "bob",
      account,
      publisherAccount,
    });
    expect([accountOf(finding), finding.problem.includes("bob")]).toEqual([account, isNamed]);
  },
);

test("the findings of one account do not displace those of another", () => {
  const lists = new FindingLists();
  for (let index = 0; index < 150; index += 1) {
    lists.add(leaderless({ account: "B", name: `S${index}` }));
  }
  const own = leaderless({ account: "A", name: "S" });
  lists.add(own);
  expect(lists.of("A")).toEqual({ account: "A", findings: [own], counts: { stream_no_quorum: 1 } });
  expect(lists.of("B").findings).toHaveLength(100);
  expect(lists.of("").counts).toEqual({ stream_no_quorum: 151 });
  expect(lists.of("C").findings).toEqual([]);
});
