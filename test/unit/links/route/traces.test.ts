// Tests traced messages over routes: how they are forwarded, and the trace events for a peer
// without tracing support and for messages that come from one.

import { expect, test } from "bun:test";
import type { AccountOptions, Options } from "../../../../src/config/options/options.ts";
import { account, service, takesService } from "../../accounts/account-options.ts";
import { PlayedPeer } from "./played-peer.ts";
import { RouteRig } from "./route-rig.ts";

const dest = "Nats-Trace-Dest: t";
const only = "Nats-Trace-Only: 1";

function blockOf(lines: readonly string[]): string {
  return `${["NATS/1.0", ...lines].join("\r\n")}\r\n\r\n`;
}

function message(start: string, lines: readonly string[]): string {
  const block = blockOf(lines);
  return `${start} ${block.length} ${block.length + 2}\r\n${block}hi\r\n`;
}

const user = { name: "a", password: "p", nkey: null, permissions: null };
const accounts: readonly AccountOptions[] = [
  account("A", {
    users: [{ ...user, allowedConnectionTypes: [] }],
    imports: [takesService("B", "far", { to: "ask" })],
  }),
  account("B", { exports: [service("far", { allowTrace: true })] }),
];

class Table {
  readonly rig: RouteRig;
  readonly client: PlayedPeer = new PlayedPeer("client");

  private constructor(options: Partial<Options>) {
    this.rig = new RouteRig({}, options);
  }

  static async set(options: Partial<Options> = {}, login = ""): Promise<Table> {
    const table = new Table(options);
    await table.rig.dial(table.client, 4222);
    table.client.send(`CONNECT {"headers":true,"name":"one"${login}}\r\nSUB t 1\r\nSUB both 2\r\n`);
    await table.rig.run();
    table.client.heard();
    return table;
  }

  async member(name: string, protocol: number): Promise<PlayedPeer> {
    const peer = await this.rig.join(name, { protocol });
    peer.send("RS+ $G both\r\n");
    await this.rig.run();
    peer.heard();
    return peer;
  }

  /** Returns the trace events published to `t`, without times and ids. */
  async events(): Promise<readonly string[]> {
    await this.rig.run();
    const told = this.client.heard().filter((line) => line.startsWith('{"server"'));
    return told.flatMap((line) => {
      const { hops = 0, events } = JSON.parse(line) as {
        readonly hops?: number;
        readonly events: readonly Readonly<Record<string, unknown>>[];
      };
      const shown = events.map(({ ts, cid, ...rest }) => Object.values(rest).join(" "));
      return [`${hops} hops`, ...shown];
    });
  }
}

test("each server gets its own hop id, and a server without tracing support is noted in the event", async () => {
  const table = await Table.set();
  const [able, old] = [await table.member("able", 3), await table.member("old", 2)];
  table.client.send(message("HPUB both", [dest]));
  expect(await table.events()).toEqual([
    "2 hops",
    "in 0 one $G both",
    "eg 0 one both",
    "eg 1 able 1",
    "eg 1 old 2 Message delivered but remote does not support message tracing so no trace event generated from there",
  ]);
  expect(able.heard().join("\r\n")).toContain(`${dest}\r\nNats-Trace-Hop: 1\r\n\r\nhi`);
  expect(old.heard().join("\r\n")).toContain(`${dest}\r\nNats-Trace-Hop: 2\r\n\r\nhi`);
});

test("a trace-only message is not sent to a server without tracing support", async () => {
  const table = await Table.set();
  const [able, old] = [await table.member("able", 3), await table.member("old", 2)];
  table.client.send(message("HPUB both", [dest, only]));
  expect(await table.events()).toEqual([
    "2 hops",
    "in 0 one $G both",
    "eg 0 one both",
    "eg 1 able 1",
    "eg 1 old 2 Not delivered because remote does not support message tracing",
  ]);
  expect(able.heard().length).toBeGreaterThan(0);
  expect(old.heard()).toEqual([]);
});

test("a traced message from a route produces a local event and is not forwarded to other routes", async () => {
  const table = await Table.set();
  const [from, other] = [await table.member("from", 3), await table.member("other", 3)];
  from.send(message("HMSG $G both", [dest, "Nats-Trace-Hop: 2.1"]));
  expect(await table.events()).toEqual(["0 hops", "in 1 from $G both", "eg 0 one both"]);
  from.send(message("HMSG $G both", [dest, only]));
  await table.rig.run();
  const heard = table.client.heard();
  expect([heard.filter((line) => line === "hi"), heard.length]).toEqual([[], 2]);
  expect(other.heard()).toEqual([]);
});

test("a trace destination that is not a valid publish subject is rejected, and the route stays open", async () => {
  const table = await Table.set();
  const from = await table.member("from", 3);
  from.send(message("HMSG $G both", ["Nats-Trace-Dest: _GR_.x"]));
  from.send(message("HMSG $G both", ["Nats-Trace-Dest: a b"]));
  from.send(message("HMSG $G both", ["Nats-Trace-Dest: a b", only]));
  await table.rig.run();
  expect(table.client.heard().filter((line) => line === "hi").length).toBe(1);
  expect(from.isClosed).toBe(false);
  expect(table.rig.complaints.join()).toContain('Publish Violation - Subject "_GR_.x"');
});

test.each([[[dest]], [[dest, only]]])(
  "trace events from other servers return across an import to another account (%j)",
  async (lines) => {
    const table = await Table.set({ accounts }, ',"user":"a","pass":"p"');
    const peer = await table.member("far away", 3);
    peer.send("RS+ B far\r\n");
    await table.rig.run();
    table.client.send(message("HPUB ask", lines));
    expect(await table.events()).toEqual([
      "1 hops",
      "in 0 one A ask",
      "si B ask far",
      "eg 1 far away 1",
    ]);
    const heard = peer.heard().join("\r\n");
    expect(heard).toContain("HMSG B far ");
    const back = /Nats-Trace-Dest: (_R_\S+)/.exec(heard)?.[1];
    peer.send(`RMSG B ${back} 3\r\none\r\nRMSG B ${back} 3\r\ntwo\r\n`);
    await table.rig.run();
    expect(table.client.heard()).toEqual(["MSG t 1 3", "one", "MSG t 1 3", "two"]);
  },
);
