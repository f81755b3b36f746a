// Sends the same bytes from a fake leaf node to Midge and nats-server, and expects the same lines
// back.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { leafnodePortOf } from "../support/leafnode-pair.ts";
import { RawClient } from "../support/raw-client.ts";
import type { ServerProcess } from "../support/server-process.ts";
import { type Both, hasReference, skipNote, startBoth } from "./both-servers.ts";

const config = `server_name: hub
cluster { name: HC }
accounts {
  A {
    users: [
      { user: a, password: a }
      { user: narrow, password: n, permissions: {
        publish: { allow: ["out.>", "both"], deny: "out.secret" }, subscribe: ["in.*", "both"] } }
      { user: denied, password: d, permissions: { publish: { deny: "no.>" }, subscribe: { deny: "not.>" } } }
    ]
    mappings: { "old.*": "new.$1" }
  }
  FULL { limits: { max_leafnodes: 0 }, users: [{ user: f, password: f }] }
}
leafnodes { listen: "127.0.0.1:-1", compression: off, min_version: "2.9.0" }`;

const known = { version: "2.12.0", name: "leaf", cluster: "LC", headers: true, protocol: 1 };
const login = { ...known, user: "a", pass: "a", remote_account: "L" };

interface ReplicaMessage {
  readonly name: string;
  /** The CONNECT fields, or null to send no CONNECT. */
  readonly connect: object | null;
  readonly bytes?: string;
  /** What a subscribed client of account A then publishes. */
  readonly client?: string;
  readonly publishes?: string;
}

const talks: readonly ReplicaMessage[] = [
  { name: "a user", connect: login },
  { name: "no user", connect: known },
  { name: "a wrong password", connect: { ...login, pass: "b" } },
  { name: "a client", connect: { ...login, lang: "go" } },
  { name: "a gateway", connect: { ...login, gateway: "G" } },
  { name: "the hub's cluster", connect: { ...login, cluster: "HC" } },
  { name: "a cluster with blanks", connect: { ...login, cluster: "L C" } },
  { name: "an old server", connect: { ...login, version: "2.8.4" } },
  { name: "a full account", connect: { ...login, user: "f", pass: "f" } },
  { name: "permissions", connect: { ...login, user: "narrow", pass: "n" } },
  { name: "denials", connect: { ...login, user: "denied", pass: "d" } },
  { name: "something before CONNECT", connect: null, bytes: "LS+ a\r\n" },
  { name: "no line of a leaf node", connect: login, bytes: "SUB a 1\r\n" },
  { name: "a line of routes", connect: login, bytes: "RS+ A a\r\n" },
  { name: "a wrong size", connect: login, bytes: "LMSG a x\r\n" },
  { name: "a message without interest", connect: login, bytes: "LMSG a 1\r\nx\r\nPING\r\n" },
  {
    name: "interest in what clients publish",
    connect: login,
    bytes: "LS+ a\r\nLS+ b.> q 2\r\nPING\r\n",
    publishes: "PUB a r 1\r\nx\r\nPUB b.c 2\r\nyz\r\nHPUB a 12 13\r\nNATS/1.0\r\n\r\nz\r\n",
  },
  {
    name: "what may not come",
    connect: { ...login, user: "narrow", pass: "n" },
    bytes: "LMSG out.ok 1\r\nx\r\nLMSG in.x 1\r\nx\r\n",
  },
  {
    name: "what may come but is denied",
    connect: { ...login, user: "narrow", pass: "n" },
    bytes: "LMSG out.secret 1\r\nx\r\n",
  },
  {
    name: "a wish that is not allowed",
    connect: { ...login, user: "narrow", pass: "n" },
    bytes: "LS+ in.a\r\nLS+ other\r\n",
  },
  {
    name: "a wish wider than allowed",
    connect: { ...login, user: "narrow", pass: "n" },
    bytes: "LS+ >\r\nPING\r\n",
    publishes: "PUB in.a 1\r\nx\r\nPUB other 1\r\nx\r\n",
  },
  {
    name: "answers to services",
    connect: { ...login, user: "narrow", pass: "n" },
    bytes: "LMSG _R_.abc 1\r\nx\r\nPING\r\n",
  },
  { name: "requests to streams", connect: login, bytes: "LS+ $JS.API.INFO\r\n" },
  {
    name: "requests to streams by a wildcard",
    connect: login,
    bytes: "LS+ $JS.API.>\r\nLS+ $KV.b.*\r\nPING\r\n",
    publishes: "PUB $KV.b.a 1\r\nx\r\n",
  },
  {
    name: "what clients want",
    connect: login,
    client: "SUB x 1\r\nSUB y.* q 2\r\nSUB $KV.b.> 3\r\nSUB $JS.API.X 4\r\n",
  },
  {
    name: "what clients want, as far as it may come",
    connect: { ...login, user: "narrow", pass: "n" },
    client: "SUB out.a 1\r\nSUB > 2\r\nSUB out.secret 3\r\nSUB x 4\r\nSUB out.* q 5\r\n",
  },
  {
    name: "denied imports of its own",
    connect: { ...login, deny_pub: ["a.>"] },
    bytes: "LS+ *.b\r\nPING\r\n",
    publishes: "PUB a.b 1\r\nx\r\nPUB c.b 1\r\nx\r\n",
  },
  { name: "a hub that dialled", connect: { ...login, is_hub: true }, client: "SUB x 1\r\n" },
  { name: "an error", connect: login, bytes: "-ERR 'Loop detected for leafnode account'\r\n" },
  {
    name: "a mapped subject",
    connect: login,
    bytes: "LS+ new.x\r\nLMSG old.x 1\r\nx\r\nPING\r\n",
    client: "SUB new.* 1\r\nSUB old.* 2\r\n",
  },
];

/** Normalizes values that differ between any two servers, and lines that have no defined order. */
function plain(text: string): string {
  const lines = text
    .replace(/INFO (\{.*\}) ?/g, (_line, json) => `INFO ${infoOf(json)}`)
    .replace(/\$LDS\.\w+/g, "$LDS.x")
    .split("\r\n");
  // Interest in these subjects differs. Midge omits subjects that the link may not deliver, even
  // system services, and includes subjects that leaf nodes never send.
  const interest = lines.filter((line) => /^LS.(?! (?:\$SYS|\$JS|\$KV|old))/.test(line)).sort();
  // nats-server closes the connection without an error line on an unknown operation.
  const others = lines.filter((line) => !/^LS|^-ERR 'Unknown Protocol/.test(line));
  return [...others, ...interest].join("\n");
}

function infoOf(json: string): string {
  const { import: may, export: shall, ...info } = JSON.parse(json) as Record<string, unknown>;
  const shown = ["auth_required", "info_on_connect", "connect_info", "cluster", "remote_account"];
  const fields = Object.fromEntries(shown.map((name) => [name, info[name]]));
  return JSON.stringify({ ...fields, may, shall });
}

async function transcript(server: ServerProcess, talk: ReplicaMessage): Promise<string> {
  using client = await RawClient.open(server.port, { user: "a", pass: "a" });
  client.send(talk.client ?? "");
  await client.roundTrip();
  client.forget();
  using leaf = await RawClient.open(await leafnodePortOf(server), null);
  const connect = talk.connect === null ? "" : `CONNECT ${JSON.stringify(talk.connect)}\r\n`;
  leaf.send(connect);
  await Bun.sleep(100);
  leaf.send(talk.bytes ?? "");
  await Bun.sleep(150);
  client.send(talk.publishes ?? "");
  await client.roundTrip();
  await Bun.sleep(150);
  const end = leaf.isClosed ? "<closed>" : "";
  return `${plain(leaf.received)}${end}\n--- client\n${client.received}`;
}

describe.skipIf(!hasReference)(`a scripted leaf node${skipNote}`, () => {
  let both: Both;
  beforeAll(async () => {
    both = await startBoth(config);
  });
  afterAll(() => both[Symbol.asyncDispose]());

  test.each(talks)("$name", async (talk) => {
    const [ours, theirs] = [
      await transcript(both.midge, talk),
      await transcript(both.reference, talk),
    ];
    expect(ours).toBe(theirs);
  });
});
