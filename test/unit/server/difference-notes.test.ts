import { expect, test } from "bun:test";
import { Simulation } from "../../simulation/host/simulation.ts";
import { commandResult } from "../../support/run-command.ts";
import { fileName, memoryPorts } from "../config/loading.ts";

const host = new Simulation(1).machine("10.0.0.1").begin();

async function check(text: string): Promise<string> {
  const files = { [fileName]: `listen: "127.0.0.1:4222"\n${text}` };
  const ports = memoryPorts(files, { BARE: "a,b", QUOTED: '"a,b"' });
  const { code, text: output } = await commandResult(
    host,
    ["config", "check", "--strict", fileName],
    { ports },
  );
  expect(output).toContain("no errors, no warnings");
  expect(code).toBe(0);
  return output;
}

const remote = (keys: string, scheme = "nats"): string =>
  `leafnodes { remotes: [{ url: "${scheme}://127.0.0.1:7422", ${keys} }] }`;
const allowing = (list: string): string =>
  `authorization { users: [{ user: a, permissions { confined: true, subscribe: [${list}] } }] }`;
const mapping = (pair: string): string => `accounts { A { exports: [{ stream: "a.*" }] }
  B { imports: [{ stream: { account: A, subject: "a.*" } }], mappings { ${pair} } } }`;
const cluster =
  'server_name: a, cluster { name: c, listen: "127.0.0.1:6222", routes: ["nats://127.0.0.1:6223"] }\n';
const latency = "accounts { A { exports: [{ service: s, latency: l }] } }";
const storing = (keys: string): string => `jetstream { store_dir: /js, ${keys} }`;

test.each([
  [
    'add "b" to deny_exports',
    remote("deny_imports: [a, b], deny_exports: a"),
    remote('deny_imports: b, deny_exports: "*"'),
  ],
  [
    'add "$SYS.>" to deny_exports',
    remote('deny_imports: "$SYS.>"'),
    remote('deny_imports: "$SYS.>", deny_exports: []'),
  ],
  ["falls back to plaintext", remote("", "tls"), remote("")],
  ["s2_best works like", remote("compression: s2_best"), remote("compression: s2_fast")],
  ["set ws_compression", remote("compression: s2_fast", "ws"), remote("", "ws")],
  ['also allows "a.>"', allowing('"a.* q"'), allowing('"a.*", "a.>", "b.*.c"')],
  ['the mapping of "a.b"', mapping('"a.b": c'), mapping('"a.*": "c.$1", x: y')],
  ["includes network time", cluster + latency, latency],
  [
    "ignore sync_interval",
    cluster + storing('sync_interval: "2m"'),
    storing('sync_interval: "2m"'),
  ],
  ["max_ha_assets", cluster + storing("limits { max_ha_assets: 9 }"), cluster + storing("")],
  ["memory streams write", cluster + storing("max_file_store: 0"), storing("max_file_store: 0")],
  ["the whole value of $BARE", "server_tags: $BARE", "server_tags: $QUOTED"],
])(
  "the note %p appears only where it applies, and passes --strict",
  async (note, differing, same) => {
    expect(await check(differing)).toContain(note);
    expect(await check(same)).not.toContain("note:");
  },
);

test.each([
  [`${cluster}jetstream {}`, true],
  ["jetstream {}", false],
])("the note about a rescue accompanies the missing store_dir of %p: %p", async (text, isNoted) => {
  const ports = memoryPorts({ [fileName]: text });
  const { code, text: output } = await commandResult(host, ["config", "check", fileName], {
    ports,
  });
  expect(code).toBe(0);
  expect(output).toContain("warning: streams are stored in the temporary directory");
  expect(output.includes("note: if a quorum of servers restarts with empty stores")).toBe(isNoted);
});
