import { describe, expect, test } from "bun:test";
import type { AccountChanges } from "../../../src/accounts/account-registry.ts";
import type { AccountOptions } from "../../../src/config/options/options.ts";
import type { UserOptions } from "../../../src/config/options/user-options.ts";
import { emptyServerInfo } from "../../../src/protocol/server-info.ts";
import {
  account,
  service,
  stream,
  takesService,
  takesStream,
} from "../accounts/account-options.ts";
import { type FakeClient, fabrics, openRig, type Rig } from "./broker-rig.ts";

function userOf(name: string): UserOptions {
  return { name, password: "p", nkey: null, allowedConnectionTypes: [], permissions: null };
}

const exporter = account("A", {
  users: [userOf("a")],
  exports: [stream("news.>"), service("ask")],
});
const importer = account("B", {
  users: [userOf("b")],
  imports: [takesStream("A", "news.>"), takesService("A", "ask")],
});

function put(rig: Rig, options: AccountOptions): void {
  const changes = rig.accounts.put(options);
  apply(rig, changes.ok ? changes.value : expect.unreachable(changes.refusal.join()));
}

function remove(rig: Rig, name: string): void {
  apply(rig, rig.accounts.remove(name) ?? expect.unreachable());
}

function apply(rig: Rig, changes: AccountChanges): void {
  rig.broker.applyAccounts(changes);
  rig.time.turn();
}

function connected(rig: Rig, user: string): FakeClient {
  const client = rig.client();
  expect(client.connect({ user, pass: "p", headers: true, no_responders: true })).toBe("");
  return client;
}

function published(from: FakeClient, to: FakeClient): string {
  from.say("PUB news.a 1\r\nx\r\n");
  return to.hear();
}

const news = "MSG news.a 1 1\r\nx\r\n";
const nobody = /^HMSG r 2 \d+ \d+\r\nNATS\/1.0 503/;

describe.each(fabrics)("accounts that change at run time over %s", (_name, makeFabric) => {
  test("close their clients and end others' imports when they are removed", () => {
    const rig = openRig(makeFabric, { accounts: [exporter, importer] });
    const [a, b] = [connected(rig, "a"), connected(rig, "b")];
    b.say("SUB news.> 1\r\nSUB r 2\r\n");
    a.say("SUB ask 1\r\n");
    expect(published(a, b)).toBe(news);
    b.say("PUB ask r 1\r\n?\r\n");
    expect(a.hear()).toStartWith("HMSG ask 1 _R_.");
    remove(rig, "A");
    expect(a.hear()).toBe("-ERR 'Account Authentication Expired'\r\n");
    expect(b.say("PUB ask r 1\r\n?\r\n")).toMatch(nobody);
    expect(rig.broker.indexOf("A")).toBeUndefined();
  });

  test("serve their importers again when they are added back", () => {
    const rig = openRig(makeFabric, { accounts: [exporter, importer] });
    const b = connected(rig, "b");
    b.say("SUB news.> 1\r\nSUB r 2\r\n");
    remove(rig, "A");
    put(rig, exporter);
    const a = connected(rig, "a");
    a.say("SUB ask 1\r\n");
    expect(published(a, b)).toBe(news);
    b.say("PUB ask r 1\r\n?\r\n");
    const asked = a.hear();
    expect(asked).toStartWith("HMSG ask 1 _R_.");
    a.say(`PUB ${asked.split(" ")[3]} 1\r\n!\r\n`);
    expect(b.hear()).toBe("MSG r 2 1\r\n!\r\n");
  });

  test("add and remove exports without disconnecting clients", () => {
    const rig = openRig(makeFabric, { accounts: [exporter, importer] });
    const [a, b] = [connected(rig, "a"), connected(rig, "b")];
    b.say("SUB news.> 1\r\nSUB r 2\r\n");
    a.say("SUB ask 1\r\n");
    put(rig, { ...exporter, exports: [service("ask")] });
    expect(published(a, b)).toBe("");
    b.say("PUB ask r 1\r\n?\r\n");
    expect(a.hear()).toStartWith("HMSG ask 1 _R_.");
    put(rig, { ...exporter, exports: [stream("news.>")] });
    expect(published(a, b)).toBe(news);
    expect(b.say("PUB ask r 1\r\n?\r\n")).toMatch(nobody);
  });

  test("apply new limits and mappings immediately", () => {
    const rig = openRig(makeFabric, { accounts: [exporter] });
    const [first, second] = [connected(rig, "a"), connected(rig, "a")];
    first.say("SUB to 1\r\n");
    const destinations = [{ destination: "to", weight: 100, cluster: null }];
    const limits = { ...exporter.limits, maxConnections: 1, maxPayload: 2 };
    put(rig, { ...exporter, limits, mappings: [{ source: "from", destinations }] });
    expect(second.hear()).toBe("-ERR 'maximum account active connections exceeded'\r\n");
    expect(first.say("PUB from 1\r\nx\r\n")).toBe("MSG to 1 1\r\nx\r\n");
    expect(first.say("PUB from 3\r\nxxx\r\n")).toBe("-ERR 'Maximum Payload Violation'\r\n");
  });

  test("use the cluster's current name in mappings and request info", () => {
    const destinations = [{ destination: "to", weight: 100, cluster: "west" }];
    const shared = { ...takesService("A", "ask"), share: true };
    const rig = openRig(makeFabric, {
      accounts: [
        { ...exporter, mappings: [{ source: "from", destinations }] },
        { ...importer, imports: [shared] },
      ],
    });
    const [a, b] = [connected(rig, "a"), connected(rig, "b")];
    a.say("SUB to 1\r\nSUB ask 2\r\n");
    b.say("PUB ask r 1\r\n?\r\n");
    expect(a.hear()).not.toContain('"cluster"');
    expect(a.say("PUB from 1\r\nx\r\n")).toBe("");
    rig.broker.applyServerInfo({ ...emptyServerInfo, cluster: "west" });
    expect(a.say("PUB from 1\r\nx\r\n")).toBe("MSG to 1 1\r\nx\r\n");
    b.say("PUB ask r 1\r\n?\r\n");
    expect(a.hear()).toContain('"cluster":"west"');
  });
});
