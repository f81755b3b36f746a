// Tests how the dashboard merges the replies of several servers, and what a server omits from them.

import { expect, test } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import { accepted } from "../../../src/base/result.ts";
import { ClusterPages } from "../../../src/dashboard/cluster/cluster-pages.ts";
import { noReport } from "../../../src/dashboard/cluster/cluster-queries.ts";
import { detailFor } from "../../../src/dashboard/cluster/stream-reports.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";

type Deps = ConstructorParameters<typeof ClusterPages>;
type Server = (kind: string, query: { readonly cids?: readonly number[] }) => JsonObject;

/** The viewed server is "a". */
function pagesOf(
  servers: Readonly<Record<string, Server>>,
  { accounts = [], others = [] }: Readonly<Record<string, readonly string[]>> = {},
): ClusterPages {
  const queryServer = async (name: string, kind: string, query: object): Promise<unknown> =>
    accepted(servers[name]?.(kind, query) ?? {});
  const queries = {
    roster: { others: () => others.map((name) => ({ name })) },
    inTurns: atOnce,
    queryServer,
    queryLocal: (kind: string, query: object) => queryServer("a", kind, query),
    queryAll: async (kind: string, query: object) =>
      new Map(Object.entries(servers).map(([name, reply]) => [name, accepted(reply(kind, query))])),
  };
  const view = {
    options: () => ({ cluster: null }),
    software: {},
    accountNames: () => accounts,
    systemAccount: () => "$SYS",
    identity: () => ({ name: "a", cluster: "" }),
  };
  return new ClusterPages(view as object as Deps[0], queries as object as Deps[1], {} as Deps[2]);
}

test("ordering keys are shown only to viewers who may see them", () => {
  const metadata = { "midge.order.longest_blocked": '[{"key":"alice","seq":7}]' };
  const status = { held: 1, longest_blocked: [{ key: "alice", seq: 7 }] };
  const detail = { consumers: [{ config: { metadata }, key_order: status }] };
  const query = { account: "A", stream: "S", consumer: "", offset: 0, limit: 1 };
  expect(detailFor({ ...query, showsOrderingKeys: true }, detail)).toEqual(detail);
  expect(detailFor({ ...query, showsOrderingKeys: false }, detail)).toEqual({
    consumers: [
      {
        config: { metadata: { "midge.order.longest_blocked": '[{"seq":7}]' } },
        key_order: { held: 1, longest_blocked: [{ seq: 7 }] },
      },
    ],
  });
});

const outage = (account: string): object => ({
  check: "stream_no_quorum",
  subject: `stream '${account} > S'`,
  asset: [account, "S"],
});
const fullDisk = { check: "disk_space", subject: "disk" };

test("an account is shown only its findings, even by a server that does not filter them", async () => {
  const findings = [
    outage("A"),
    outage("B"),
    fullDisk,
    { check: "publishers_paced", subject: "connection 7", problem: "bob reads slowly" },
    { check: "replica_damaged", subject: "health", problem: "'B > S' could not be recovered" },
  ];
  const pages = pagesOf({ a: () => ({ findings, counts: { certificate: 200 } }) });
  expect(await pages.status("A")).toMatchObject({ account: "A", findings: [outage("A")] });
  expect(await pages.status("")).toHaveProperty("findings.length", findings.length + 1);
});

test("an account is not shown how many findings of other accounts a report has omitted", async () => {
  const pages = pagesOf({
    a: () => ({ findings: [outage("B")], counts: { stream_no_quorum: 777 } }),
  });
  expect(await pages.status("A")).toMatchObject({ findings: [] });
});

test("the global account is shown the findings about the servers unless there are other accounts", async () => {
  const servers = { a: () => ({ findings: [fullDisk, outage("$G"), outage("$SYS")] }) };
  expect(await pagesOf(servers, { accounts: ["$G", "$SYS"] }).status("$G")).toMatchObject({
    findings: [fullDisk, outage("$G")],
  });
  expect(await pagesOf(servers, { accounts: ["$G", "$SYS", "A"] }).status("$G")).toMatchObject({
    findings: [outage("$G")],
  });
});

test("a search names the servers that are down", async () => {
  const index = { total: 1, entries: [[0, 1]] };
  const pages = pagesOf({ a: () => index, b: () => index }, { others: ["b", "c"] });
  const filter = { account: "", user: "", subject: "", isClosed: false, cid: 0, server: "" };
  expect(
    await pages.connections({ ...filter, search: "x", sort: "", offset: 0, limit: 3 }),
  ).toMatchObject({
    total: 2,
    missing: [{ server: "c", reason: noReport.unreachable }],
  });
});

test("the connections of all servers are sorted and paged as one list, which names the servers that it omits", async () => {
  const serverWith =
    (server: string, pending: readonly number[]): Server =>
    (kind, { cids = [] }) =>
      kind === "connections"
        ? { total: pending.length, entries: pending.map((bytes, at) => [bytes, at + 1]) }
        : { rows: cids.map((cid) => ({ server, cid })) };
  const pages = pagesOf({
    a: serverWith("a", [9, 5, 1]),
    b: serverWith("b", [7, 6]),
    c: () => ({}),
  });
  const filter = { account: "", user: "", subject: "", isClosed: false, cid: 0, server: "" };
  expect(
    await pages.connections({ ...filter, search: "", sort: "pending", offset: 1, limit: 3 }),
  ).toMatchObject({
    total: 5,
    connections: [
      { server: "b", cid: 1 },
      { server: "b", cid: 2 },
      { server: "a", cid: 2 },
    ],
    missing: [{ server: "c", reason: noReport.unsupported }],
  });
});
