// Tests that a separator in a name or a composed subject disturbs no link.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const accounts = `accounts {
  "my account" { users: [{ user: X, password: X }], mappings { "cut.*": "to.{{wildcard(1)}}" } }
  my { users: [{ user: Y, password: Y }] }
}\n`;
const links = {
  route: () =>
    `cluster { name: C, listen: "0.0.0.0:6222", routes: ["nats://${ip(0)}:6222"], pool_size: 1 }`,
  gateway: (at: number) =>
    `gateway { name: G${at}, listen: "0.0.0.0:7222", gateways: [{ name: G0, url: "nats://${ip(0)}:7222" }] }`,
};

test.each(["route", "gateway"] as const)(
  "a %s carries an account with a space, and only the invalid message is dropped",
  async (kind) => {
    const servers = new ConfiguredServers();
    for (const at of [0, 1]) {
      servers.start(at, accounts + links[kind](at));
    }
    const received: string[] = [];
    for (const user of ["X", "Y"]) {
      servers.client(1, user).subscribe(">", ({ subject }) => received.push(`${user} ${subject}`));
    }
    const sender = servers.client(0, "X");
    await servers.run(5000);
    sender.publishAll(["cut.first", "cut.a\rb", "cut.\xff"], "");
    await servers.run(1000);
    expect(received).toEqual(["X to.first", "X to.\xff"]);
    const info = sender.request("$SYS.REQ.USER.INFO", "");
    await servers.run(1000);
    expect((await info)?.body).toContain('"account":"my account"');
    const complaints = [0, 1].flatMap((at) => servers.complaints(at));
    expect(complaints.filter((line) => !line.startsWith("Plaintext"))).toEqual([
      'Dropped a message or subscription: the subject or queue name "to.a\\x0db" contains whitespace',
    ]);
  },
);
