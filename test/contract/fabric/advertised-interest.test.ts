// Tests the interest that is advertised to links: changes, and subscriptions that existed before
// the link.

import { beforeEach, expect, test } from "bun:test";
import { interestSource } from "../../../src/wasm/fabric.ts";
import {
  type AccountShare,
  type LinkKind,
  type LinkOptions,
  linkKind,
} from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { type Client, Stage } from "./fabric-stage.ts";

const { route, gateway, leaf, hub } = linkKind;

describeFabrics("links are sent", ({ create }) => {
  let here: Stage;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
  });

  function link(kind: LinkKind, more: Partial<LinkOptions> = {}, share?: AccountShare): Client {
    const client = here.client({ echo: false, noResponders: false });
    const isRouted = kind === route || kind === gateway;
    const plain = { kind, cluster: "", namesAccount: isRouted, takesOrigin: kind === route };
    here.fabric.links.open(client.slot, { ...plain, ...more });
    here.fabric.links.startAdvertising(client.slot, share);
    broadcast(client);
    return client;
  }

  function broadcast({ slot }: Client): void {
    expect(here.fabric.takeInterestChange()).toBeNull();
    for (let rounds = 0; here.fabric.links.advertiseMore(slot); rounds++) {
      expect(rounds).toBeLessThan(1000);
    }
  }

  /**
   * Returns the lines received since the last call, sorted because the table order is unspecified.
   */
  function told(to: Client): string[] {
    expect(here.fabric.takeInterestChange()).toBeNull();
    return to.received().split("\r\n").slice(0, -1).sort();
  }

  test("interest changes, with the weight of queue groups", () => {
    const other = link(route);
    const client = here.client();
    client.send(
      "SUB a 1\r\nSUB a 2\r\nSUB b.* q 3\r\nSUB b.* q 4\r\nSUB > 5\r\nSUB c 6\r\nUNSUB 6\r\n",
    );
    expect(told(other)).toEqual(["RS+ A >", "RS+ A a", "RS+ A b.* q 2"]);
    client.send("UNSUB 1\r\nUNSUB 3\r\nUNSUB 5\r\n");
    expect(told(other)).toEqual(["RS+ A b.* q 1", "RS- A >"]);
    client.close();
    expect(told(other)).toEqual(["RS- A a", "RS- A b.* q"]);
  });

  test("the interest of another link, with the same bytes beyond ASCII", () => {
    const [from, to] = [link(route), link(leaf)];
    from.send("RS+ A a.\xff\r\nRS+ A b.\xc3\xa9\r\n");
    expect(told(to)).toEqual(["LS+ a.\xff", "LS+ b.\xc3\xa9"]);
  });

  test("the interest that a client registered before a message, ahead of that message", () => {
    const other = link(route);
    here.fabric.watchInterest(here.account, true);
    const asked = { account: here.account, subject: "ask", queue: "", cluster: "", weight: 1 };
    here.fabric.links.subscribe({ link: other.slot, ...asked });
    const client = here.client();
    client.send("SUB _INBOX.1.* 1\r\nPUB ask 0\r\n\r\nPUB ask _INBOX.1.a 0\r\n\r\nUNSUB 1\r\n");
    expect(
      other
        .received()
        .split("\r\n")
        .filter((line) => line !== ""),
    ).toEqual(["RS+ A _INBOX.1.*", "RMSG A ask 0", "RMSG A ask _INBOX.1.a 0"]);
    const changes = [here.fabric.takeInterestChange()?.subject, here.fabric.takeInterestChange()];
    expect(changes).toEqual(["ask", null]);
    expect(told(other)).toEqual(["RS- A _INBOX.1.*"]);
  });

  test("an account's announcement once, before its interest, on gateways", () => {
    here.fabric.links.nameGateway("clustr", "server", 'C "1"');
    const start = 'INFO {"gateway_cmd":2,"gateway":"C \\"1\\"","gateway_cmd_payload":"';
    const introduced = [`${start}QQ=="}`, `${start}QQ=="}`.replace(":2", ":3")];
    const first = link(gateway);
    expect(first.received()).toBe("");
    const client = here.client();
    client.send("SUB a 1\r\nSUB b 2\r\nSUB c q 3\r\n");
    expect(here.fabric.takeInterestChange()).toBeNull();
    const lines = first.received().split("\r\n");
    expect([lines.slice(0, 2), lines.slice(2).sort()]).toEqual([
      introduced,
      ["", "RS+ A a", "RS+ A b", "RS+ A c q 1"],
    ]);
    const second = link(gateway);
    expect(second.received().split("\r\n").slice(0, 2)).toEqual(introduced);
    client.send("UNSUB 1\r\nSUB d 4\r\n");
    expect([told(first), told(second)]).toEqual([
      ["RS+ A d", "RS- A a"],
      ["RS+ A d", "RS- A a"],
    ]);
  });

  test("the interest that existed before the link, once", () => {
    const client = here.client();
    client.send(
      "SUB a 1\r\nSUB a 2\r\nSUB a q 3\r\nSUB a q 4\r\nSUB *.x 5\r\nSUB y.> 6\r\nSUB y.*.z r 7\r\nSUB > 8\r\n",
    );
    const all = ["RS+ A *.x", "RS+ A >", "RS+ A a", "RS+ A a q 2", "RS+ A y.*.z r 1", "RS+ A y.>"];
    const other = link(route);
    expect(told(other)).toEqual(all);
    expect(told(other)).toEqual([]);
    expect(told(link(leaf))).toEqual(all.map((line) => line.replace("RS+ A", "LS+")).sort());
    expect(told(link(gateway))).toEqual(all.map((line) => line.replace("q 2", "q 1")));
  });

  test("all interest, even if it takes more than one step", () => {
    const ops = Array.from(
      { length: 3000 },
      (_, number) => `SUB s.${number} a${number}\r\nSUB p.${number}.* b${number}\r\n`,
    );
    here.client().send(ops.join(""));
    expect(told(link(route)).length).toBe(6000);
  });

  test("interest depending on its source and the kind of link", () => {
    const links = {
      route: link(route),
      gateway: link(gateway),
      leaf: link(leaf, { cluster: "l" }),
      hub: link(hub, { cluster: "h" }),
    };
    here.client().send("SUB local 1\r\n");
    here.fabric.subscribeInternal(here.account, "import", "", 1, interestSource.serviceImport);
    here.fabric.subscribeInternal(here.account, "own", "", 1, interestSource.unshared);
    links.route.send("RS+ A routed\r\nLS+ l A behind\r\n");
    links.gateway.send("RS+ A far\r\n");
    links.leaf.send("LS+ near\r\n");
    links.hub.send("LS+ up\r\n");
    const found = Object.entries(links).map(([name, one]) => [name, told(one)]);
    expect(Object.fromEntries(found)).toEqual({
      route: ["LS+ l A near", "RS+ A local"],
      gateway: ["RS+ A behind", "RS+ A local", "RS+ A near", "RS+ A routed", "RS+ A up"],
      leaf: ["LS+ far", "LS+ import", "LS+ local", "LS+ routed", "LS+ up"],
      hub: ["LS+ import", "LS+ local", "LS+ near"],
    });
  });

  test("interest shared by several subscribers until the last one leaves, from a hub", () => {
    const [other, near] = [link(route), link(leaf, { cluster: "l" })];
    const client = here.client();
    client.send("SUB a 1\r\nSUB a q 2\r\n");
    expect(told(near)).toEqual(["LS+ a", "LS+ a q 1"]);
    other.send("RS+ A a\r\nRS+ A a q 2\r\n");
    expect(told(near)).toContain("LS+ a q 3");
    client.close();
    expect(told(near)).toEqual(["LS+ a q 2"]);
    other.close();
    expect(told(near)).toEqual(["LS- a", "LS- a q"]);
  });

  test("no interest of leaf nodes in their own cluster, and none of any leaf node if they are isolated", () => {
    const [first, second] = [link(leaf, { cluster: "l" }), link(leaf, { cluster: "l" })];
    const [third, alone] = [
      link(leaf, { cluster: "m" }),
      link(leaf, { cluster: "n", isIsolated: true }),
    ];
    first.send("LS+ a\r\n");
    expect([second, third, alone].map(told)).toEqual([[], ["LS+ a"], []]);
    const late = link(leaf, { cluster: "o", isIsolated: true });
    expect(told(late)).toEqual([]);
  });

  test("an isolated leaf node is not told of the inboxes that are kept for other leaf nodes", () => {
    const links = [link(leaf, { cluster: "m" }), link(leaf, { cluster: "n", isIsolated: true })];
    link(route).send("RS+ A a _midge_standby_leaf.l 1\r\nRS+ A b _midge_standby 1\r\n");
    expect(links.map((one) => told(one).toSorted())).toEqual([
      ["LS+ a _midge_standby_leaf.l 1", "LS+ b _midge_standby 1"],
      ["LS+ b _midge_standby 1"],
    ]);
  });

  test("interest from another link, recorded with its cluster", () => {
    const other = link(route);
    other.send("LS+ lc A a q 3\r\nRS+ A b\r\n");
    const { links } = here.fabric;
    const listed = [...here.fabric.subscriptionsIn(here.account, 9)];
    const found = listed.map(({ ref, subject, max }) => [subject, max, links.clusterOf(ref)]);
    expect(found.sort()).toEqual([
      ["a", 3, "lc"],
      ["b", 1, ""],
    ]);
  });

  test("only their share of the accounts, and no account that has a dedicated route", () => {
    const others = [0, 1, 2].map((index) => link(route, {}, { index, of: 3 }));
    const names = ["$G", "B", "apart"];
    const accounts = names.map((name) => {
      const account = here.fabric.openAccount();
      here.fabric.links.nameAccount(account, name);
      return account;
    });
    here.fabric.links.setDedicatedRoute(accounts[2] as never, true);
    for (const account of [here.account, ...accounts]) {
      here.client({ account }).send("SUB x 1\r\n");
    }
    expect(others.map(told)).toEqual([["RS+ A x", "RS+ B x"], [], ["RS+ $G x"]]);
    const all = ["$G", "A", "B", "apart"].map((name) => `RS+ ${name} x`);
    expect(told(link(route, { isOnly: true }))).toEqual(all);
    const own = here.client({ account: accounts[2] as never, echo: false });
    here.fabric.links.open(own.slot, {
      kind: route,
      cluster: "",
      namesAccount: false,
      takesOrigin: true,
    });
    here.fabric.links.startAdvertising(own.slot);
    broadcast(own);
    expect(told(own)).toEqual(["RS+ x"]);
  });

  test("only subjects that the remote may publish to", () => {
    const near = link(leaf);
    near.set({ permissions: here.permissions({ publishAllow: ["a.>"], publishDeny: ["a.b"] }) });
    here.client().send("SUB a.b 1\r\nSUB a.c 2\r\nSUB b 3\r\nSUB $LDS.x 4\r\nSUB _R_.x 5\r\n");
    expect(told(near)).toEqual(["LS+ $LDS.x", "LS+ _R_.x", "LS+ a.c"]);
  });

  test("wildcards that the remote may partly publish to, on leaf node links", () => {
    const rules = { publishAllow: ["a.b", "*.x.>", "q.*.r"], publishDeny: ["a.*"] };
    const [near, up, other] = [link(leaf), link(hub), link(route)];
    for (const one of [near, up, other]) {
      one.set({ permissions: here.permissions(rules) });
    }
    const subjects = [
      "*.b",
      "a.*",
      "*.x",
      "c.x.d",
      "c.*.d",
      "c.x.>",
      "c.>",
      "q.r",
      "q.*",
      "q.s.*",
      "q.s.t.>",
    ];
    here.client().send(subjects.map((subject, sid) => `SUB ${subject} ${sid}\r\n`).join(""));
    const parts = ["*.b", "c.*.d", "c.>", "c.x.>", "c.x.d", "q.s.*"].map((part) => `LS+ ${part}`);
    expect([told(near), told(up), told(other)]).toEqual([
      parts,
      parts,
      ["RS+ A c.x.>", "RS+ A c.x.d"],
    ]);
  });

  test("no unsubscribe for a mapped subject, on leaf node links", () => {
    const [near, other] = [link(leaf), link(route)];
    here.fabric.setMappedSubjects(here.account, ["old.*"]);
    const client = here.client();
    client.send("SUB old.* 1\r\nSUB old.a 2\r\nSUB old.* q 3\r\n");
    expect(told(near)).toEqual(["LS+ old.*", "LS+ old.* q 1", "LS+ old.a"]);
    expect(told(other).length).toBe(3);
    client.close();
    expect(told(near)).toEqual(["LS- old.* q", "LS- old.a"]);
    expect(told(other)).toEqual(["RS- A old.*", "RS- A old.* q", "RS- A old.a"]);
  });

  test("the weight of each queue group, whichever member leaves first", () => {
    const [other, far] = [link(leaf), link(route)];
    const client = here.client();
    client.send("SUB a q 1\r\nSUB a r 2\r\nSUB a q 3\r\nSUB a 4\r\n");
    far.send("RS+ A a q 5\r\nLS+ lc A a q 7\r\n");
    expect(told(other).at(-2)).toBe("LS+ a q 14");
    client.send("UNSUB 1\r\n");
    expect(told(other)).toEqual(["LS+ a q 13"]);
    far.send("RS+ A a q 2\r\n");
    expect(told(other)).toEqual(["LS+ a q 10"]);
    client.close();
    expect(told(other)).toEqual(["LS+ a q 9", "LS- a", "LS- a r"]);
    far.send("RS+ A a q 3\r\n");
    expect(told(other)).toEqual(["LS+ a q 10"]);
    far.send("RS- A a q\r\n");
    expect(told(other)).toEqual(["LS+ a q 7"]);
    expect(told(link(leaf))).toEqual(["LS+ a q 7"]);
  });

  test("the interest of their own account in one slice, however large the others are", () => {
    const many = Array.from(
      { length: 10_000 },
      (_, sid) => `SUB a.${sid}${sid % 2 ? ".*" : ""} ${sid}\r\n`,
    );
    here.client({ account: here.fabric.openAccount() }).send(many.join(""));
    here.client().send("SUB a 1\r\nSUB b.* 2\r\nSUB > 3\r\n");
    const near = link(leaf);
    near.discard();
    here.fabric.links.startAdvertising(near.slot);
    expect(here.fabric.links.advertiseMore(near.slot)).toBeFalse();
    expect(told(near)).toEqual(["LS+ >", "LS+ a", "LS+ b.*"]);
  });

  test("the remaining interest, if accounts are closed between two slices", () => {
    const { fabric } = here;
    const accounts = Array.from({ length: 400 }, (_, number) => {
      const account = fabric.openAccount();
      fabric.links.nameAccount(account, `B${number}`);
      return account;
    });
    here.client({ account: accounts.pop() as never }).send("SUB a 1\r\n");
    const other = link(route);
    other.discard();
    fabric.links.startAdvertising(other.slot);
    fabric.links.advertiseMore(other.slot);
    for (const account of accounts) {
      fabric.closeAccount(account);
    }
    broadcast(other);
    expect(told(other)).toEqual(["RS+ B399 a"]);
  });

  test("nothing after they are closed", () => {
    const [first, second, third] = [link(route), link(route), link(leaf)];
    second.close();
    here.client().send("SUB a 1\r\n");
    expect([told(first), told(third)]).toEqual([["RS+ A a"], ["LS+ a"]]);
    first.close();
    third.close();
    here.client().send("SUB b 1\r\n");
    expect(here.fabric.takeInterestChange()).toBeNull();
  });
});
