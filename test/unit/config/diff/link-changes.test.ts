import { describe, expect, test } from "bun:test";
import { changesBetween } from "../../../../src/config/diff/changes.ts";
import { applyFlags } from "../../../../src/config/flags.ts";
import type { Options } from "../../../../src/config/options/options.ts";
import { optionsOf } from "../loading.ts";

/** Parses the options without the check that rejects unsupported features. */
function read(text: string): Options {
  return applyFlags(optionsOf(text), {});
}

function kindsOf(before: string, after: string): readonly string[] {
  const { changes, unsupported } = changesBetween(read(before), read(after));
  expect(unsupported).toEqual([]);
  return changes.map((change) =>
    change.kind === "leafnode-remote" ? `${change.kind} ${change.what}` : change.kind,
  );
}

function refusals(before: string, after: string): readonly string[] {
  return changesBetween(read(before), read(after)).unsupported.map((text) =>
    text.replace("config reload not supported for ", ""),
  );
}

const tls = "tls { cert_file: c, key_file: k }";
const otherTls = "tls { cert_file: d, key_file: e }";

describe("changes of a cluster", () => {
  const cluster = (block: string): string => `cluster { port: 6222, ${block} }`;
  const rows: readonly (readonly [string, string, readonly string[]])[] = [
    ["pool_size: 3", "", []],
    ["name: a", "name: b", ["cluster"]],
    ["pool_size: 3", "pool_size: 5", ["cluster"]],
    ["permissions { import: a }", "", ["cluster"]],
    [tls, `\n\n${tls}`, []],
    [tls, otherTls, ["cluster"]],
    ['routes: ["nats://a:1", "nats://b:1"]', 'routes: ["nats://b:1", "nats://a:1"]', []],
  ];
  test.each(rows)("from %j to %j are %p", (before, after, kinds) => {
    expect(kindsOf(cluster(before), cluster(after))).toEqual(kinds);
  });

  test("report added and removed routes", () => {
    const { changes } = changesBetween(
      read(cluster('routes: ["nats://a:1", "nats://b:1"]')),
      read(cluster('routes: ["nats://b:1", "nats://c:1"]')),
    );
    expect(changes).toMatchObject([
      { kind: "routes", added: [{ host: "c" }], removed: [{ host: "a" }] },
    ]);
  });

  test("need a restart if the listen address changes, unless the new port is random", () => {
    expect(refusals("cluster { port: 1 }", "cluster { port: 2 }")).toEqual([
      "cluster port: old=1, new=2",
    ]);
    expect(refusals("cluster { port: 1 }", 'cluster { listen: "a:1" }')).toEqual([
      "cluster host: old=0.0.0.0, new=a",
    ]);
    expect(refusals("debug: false", "cluster { port: 1 }")).toEqual([
      "cluster port: old=none, new=1",
    ]);
    expect(kindsOf("cluster { port: 1 }", "cluster { port: -1 }")).toEqual([]);
  });
});

describe("changes of leafnodes", () => {
  const remotes = (list: string): string => `leafnodes { remotes: [${list}] }`;
  const rows: readonly (readonly [string, string, readonly string[]])[] = [
    ["{url: a}, {url: b}", "{url: b}, {url: a}", []],
    ["{url: a}", "{url: a}, {url: b}", ["leafnode-remote added"]],
    ["{url: a}, {url: b}", "{url: b}", ["leafnode-remote removed"]],
    ["{url: a}", "{url: b}", ["leafnode-remote added", "leafnode-remote removed"]],
    ["{url: a}", "{url: a, disabled: true}", ["leafnode-remote disabled"]],
    ["{url: a}", "{url: a, compression: off}", ["leafnode-remote compression"]],
    [`{url: a, ${tls}}`, `{url: a, ${otherTls}}`, ["leafnode-remote tls"]],
  ];
  test.each(rows)("from %j to %j are %p", (before, after, kinds) => {
    expect(kindsOf(remotes(before), remotes(after))).toEqual(kinds);
  });

  test("to the listener are limited to its TLS and compression", () => {
    const leaf = (block: string): string => `leafnodes { port: 7422, ${block} }`;
    expect(kindsOf(leaf(tls), leaf(otherTls))).toEqual(["leafnodes"]);
    expect(kindsOf(leaf(""), leaf("compression: off"))).toEqual(["leafnodes"]);
    expect(refusals(leaf(""), leaf("no_advertise: true"))).toEqual([
      'LeafNode: field "noAdvertise"',
    ]);
  });

  test("name a remote without its secrets", () => {
    const before = remotes('{url: "nats://u:secret@a"}');
    const after = remotes('{url: "nats://u:secret@a", hub: true}');
    expect(refusals(before, after)).toEqual([
      'LeafNode: remote urls=["nats://a:7422"], account="$G": field "isHub"',
    ]);
  });
});

describe("changes of a gateway", () => {
  const gateway = (block: string): string => `gateway { name: A, port: 7222, ${block} }`;

  test("need a restart, except for certificates", () => {
    expect(refusals("debug: false", gateway(""))).toEqual(["Gateway"]);
    expect(refusals(gateway(""), gateway("gateways: [{name: B, url: b}]"))).toEqual(["Gateway"]);
    expect(kindsOf(gateway(tls), gateway(otherTls))).toEqual(["gateway-tls"]);
    const remote = (block: string): string => gateway(`gateways: [{name: B, url: b, ${block}}]`);
    expect(kindsOf(remote(tls), remote(otherTls))).toEqual(["gateway-tls"]);
  });
});
