// Tests traced messages between servers. Those from links are passed to the caller like those from
// clients, and each copy sent to a link gets its own hop number.

import { beforeEach, expect, test } from "bun:test";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { type LinkKind, type LinkOptions, linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const { route, leaf } = linkKind;
const asked = "NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n";
const size = asked.length;

describeFabrics("traced messages from links", ({ create }) => {
  let here: Stage;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
  });

  function link(kind: LinkKind, more: Partial<LinkOptions> = {}): Client {
    const opened = here.client({ echo: false, noResponders: false });
    const options = { kind, cluster: "", namesAccount: kind === route, takesOrigin: false };
    here.fabric.links.open(opened.slot, { ...options, ...more });
    return opened;
  }

  function want(from: Client, subject: string, queue = ""): void {
    const { account, fabric } = here;
    const told = { link: from.slot, account, subject, queue, weight: 1, cluster: "" };
    fabric.links.subscribe(told);
  }

  test("are passed to TypeScript with all the fields of their line", () => {
    const other = link(route);
    const listener = here.client();
    listener.send("SUB a 1\r\n");
    expect(other.send(`HMSG A a + back q1 q2 ${size} ${size + 2}\r\n${asked}hi\r\n`)).toEqual([
      `traced subject=a reply=back queue=q1 q2 sid=A headers=${asked} body=hi`,
    ]);
    expect(other.send(`LMSG lc A a ${size} ${size}\r\n${asked}\r\n`)).toEqual([
      `traced subject=a sid=lc A headers=${asked}`,
    ]);
    expect(link(leaf).send(`HMSG a ${size} ${size}\r\n${asked}\r\n`)).toEqual([
      `traced subject=a headers=${asked}`,
    ]);
    expect(other.send(`HMSG unknown a ${size} ${size}\r\n${asked}\r\n`)).toEqual([]);
    expect(listener.received()).toBe("");
  });

  test("are detected by their traceparent header if the account enables that", () => {
    const other = link(route);
    const line = "HMSG A a 28 28\r\nNATS/1.0\r\ntraceparent: 1\r\n\r\n\r\n";
    expect(other.send(line)).toEqual([]);
    here.fabric.setTracesParents(here.account, true);
    expect(other.send(line).length).toBe(1);
  });

  function follow(isOnly: boolean): readonly string[] {
    const { account, fabric } = here;
    const trace = { headers: bytes("NATS/1.0\r\nHop: 2."), hops: 4, isOnly };
    const parts = { headers: bytes(asked), body: bytes("hi") };
    const message = { account, origin: noSlot, subject: "a", reply: "", ...parts };
    const { chosen } = fabric.links.follow(trace, () => fabric.publish(message));
    return chosen.map(({ slot, queue }) => `${slot} ${queue}`);
  }

  const hop = (number: number): string => `NATS/1.0\r\nHop: 2.${number}\r\n\r\nhi\r\n`;

  test("get their own hop number for each link, and none for local subscribers", () => {
    const [first, second] = [link(route), link(leaf)];
    want(first, "a");
    want(first, "*", "q");
    want(second, "a");
    const listener = here.client();
    listener.send("SUB a 1\r\n");
    const [one, other] = [first.slot, second.slot];
    expect(follow(false)).toEqual([`${one} `, `${other} `, `${one} q`]);
    expect(first.received()).toBe(`HMSG A a | q 22 24\r\n${hop(5)}`);
    expect(second.received()).toBe(`HMSG a 22 24\r\n${hop(6)}`);
    expect(listener.received()).toBe(`HMSG a 1 ${size} ${size + 2}\r\n${asked}hi\r\n`);
    const { account, fabric } = here;
    const plain = { headers: bytes(""), body: bytes("x") };
    fabric.publish({ account, origin: noSlot, subject: "a", reply: "", ...plain });
    expect(second.received()).toBe("LMSG a 1\r\nx\r\n");
  });

  test("reach only links that support tracing in trace-only mode", () => {
    const [old, able] = [link(route), link(route, { takesTraces: true })];
    want(old, "a");
    want(able, "a");
    const listener = here.client();
    listener.send("SUB a 1\r\nSUB a q 2\r\n");
    expect(follow(true)).toEqual([`${old.slot} `, `${able.slot} `]);
    expect([old.received(), listener.received()]).toEqual(["", ""]);
    expect(able.received()).toBe(`HMSG A a 22 24\r\n${hop(6)}`);
  });
});

describeFabrics("requests with Nats-Request-Info", ({ create }) => {
  test("name the account as the hub knows it", () => {
    const here = new Stage(create(1));
    const { account, fabric } = here;
    fabric.links.nameAccount(account, "A");
    const open = (kind: LinkKind): Client => {
      const client = here.client({ echo: false, noResponders: false });
      const plain = { kind, cluster: "", namesAccount: false, takesOrigin: false };
      fabric.links.open(client.slot, plain);
      client.send("LS+ a\r\n");
      return client;
    };
    const [above, below] = [open(linkKind.hub), open(leaf)];
    const block = (name: string): string =>
      `NATS/1.0\r\nK: Nats-Request-Info:\r\nNats-Request-Info: {"id":1,"acc":"${name}","rtt":5}\r\n\r\n`;
    const ask = (name: string, reply = "r"): readonly string[] => {
      here.publish("a", "hi", { reply, headers: block(name) });
      return [above, below].map((client) => client.received().replace(/^.*?\r\n/, ""));
    };
    const own = `${block("A")}hi\r\n`;
    expect(ask("A")).toEqual([own, own]);
    fabric.links.setRemoteAccountName(account, 'far "away"');
    const renamed = `${block('far \\"away\\"')}hi\r\n`;
    expect(ask("A")).toEqual([renamed, own]);
    expect(ask("A", "")).toEqual([own, own]);
    expect(ask("B")).toEqual([`${block("B")}hi\r\n`, `${block("B")}hi\r\n`]);
    here.publish("a", "", { reply: "r", headers: block("A") });
    const length = block('far \\"away\\"').length;
    expect(above.received()).toStartWith(`HMSG a r ${length} ${length}\r\n`);
    fabric.links.setRemoteAccountName(account, "");
    expect(ask("A")[0]).toBe(own);
  });
});
