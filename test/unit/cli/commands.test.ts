import { expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { parseArguments } from "../../../src/cli/arguments.ts";
import { commands } from "../../../src/cli/commands.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { createServer } from "../../../src/index.ts";
import { temporaryDirectory } from "../../support/nats-stores/kept-stores.ts";
import { type CommandOptions, commandResult } from "../../support/run-command.ts";
import { lacks } from "../../support/system-features.ts";
import { fileName, memoryPorts } from "../config/loading.ts";

const host = new BunHost("midge");

async function run(line: string, options: CommandOptions = {}): Promise<string> {
  const { text, code } = await commandResult(host, line.split(" "), options);
  return `${text}exit ${code}`;
}

test.each(commands.map(({ name }) => name))(
  "%s has help, and names an unknown flag",
  async (name) => {
    const help = await run(`${name} --help`);
    expect(help).toStartWith(`Usage: midge ${name} `);
    expect(help).toEndWith("exit 0");
    expect(await run(`help ${name}`)).toBe(help);
    expect(await run(`${name} --jsno=secret`)).toMatch(/not defined: --jsno \(.*\)\nexit 1$/);
  },
);

test.each([
  ["tier lst", "tier needs one of: list, upload, restore, release (did you mean list?)"],
  ["tier list --force", "--force does not apply to tier list"],
  ["tier restore --all --as B", "--all and --as cannot be combined"],
  ["tier restore --all=false", "missing argument STREAM"],
  ["tier release S", "release needs --copy"],
  ["import . --without", "flag needs an argument: --without"],
  ["doctor a b", "too many arguments: expected DIR|URL"],
  [
    "rebalance --parallel -x",
    'invalid value "-x" for flag --parallel: it takes an integer from 1 to 16',
  ],
])("'%s' is explained", async (line, error) => {
  expect(await run(line)).toEndWith(`error: ${error}\nexit 1`);
});

test.skipIf(lacks("a Unix shell"))("bash completes commands, actions and flags", async () => {
  const { text } = await commandResult(host, ["completion", "bash"]);
  const tries = ["do", "tier re", "tier restore S --la", "-js --store", "doctor d"].map(
    (line) =>
      `COMP_WORDS=(midge ${line}) COMP_CWORD=${line.split(" ").length}; _midge_complete; echo "\${COMPREPLY[*]}"`,
  );
  const { stdout } = Bun.spawnSync(["bash", "-c", text + tries.join("\n")]);
  expect(stdout.toString()).toBe("doctor\nrestore release\n--latest\n--store_dir\n\n");
});

test.skipIf(Bun.which("fish") === null)(
  "fish takes only the first argument for a command",
  async () => {
    const { text } = await commandResult(host, ["completion", "fish"]);
    const tries = ["--jets", "-n cluster --jets", "tier rest", "doctor import --acc"].map(
      (line) => `echo (complete -C "midge ${line}" | cut -f1)`,
    );
    const { stdout } = Bun.spawnSync(["fish", "--no-config", "-c", text + tries.join("\n")]);
    expect(stdout.toString()).toBe("--jetstream\n--jetstream\nrestore\n\n");
  },
);

test.each([
  ["docter", '"docter" (did you mean doctor?)'],
  ["-c a.conf doctor", '"doctor" (a command must come before its flags)'],
])("'%s' gets a hint", (line, text) => {
  expect(parseArguments(line.split(" "), ["doctor"])).toEqual({
    kind: "refused",
    message: `unrecognized command: ${text}`,
  });
});

test("config takes its file from -c too, like the server", async () => {
  const ports = memoryPorts({ [fileName]: "port: 4333" });
  expect(await run(`config show -c ${fileName}`, { ports })).toMatch(/4333.*exit 0$/s);
});

test("doctor takes an address without a scheme, and prints names unchanged", async () => {
  await using server = await createServer({ httpPort: 0 });
  const url = server.monitorUrl ?? "";
  expect(await run(`doctor ${url.slice("http://".length)}`)).toEndWith(
    `${url}: no problems found\nexit 0`,
  );
  expect(await run("doctor LOYALTY_PROGRAM")).toStartWith("LOYALTY_PROGRAM: ");
});

test("doctor takes the monitoring password from a variable", async () => {
  const password = "p@ss:%41/ü";
  const config = `http_auth { user: ops, password: "${password}" }`;
  await using server = await createServer({ httpPort: 0, config });
  const command = `doctor ${server.monitorUrl?.replace("//", "//ops@")}`;
  const variables = { MIDGE_HTTP_PASSWORD: password };
  expect(await run(command, { variables })).toEndWith("no problems found\nexit 0");
  expect(await run(command)).toEndWith("exit 1");
});

test("a login tries every server, and takes its settings from flags, variables and contexts", async () => {
  using home = temporaryDirectory();
  await using server = await createServer({ jetStream: true, user: "app", password: "secret" });
  await using other = await createServer({ token: "other" });
  const directory = `${home.path}/.config/nats`;
  mkdirSync(`${directory}/context`, { recursive: true });
  writeFileSync(`${directory}/context.txt`, "good\n");
  writeFileSync(`${home.path}/password`, "secret\n");
  const good = { url: `${other.url}, ${server.url}`, user: "app", password: "file://~/password" };
  for (const [name, more] of Object.entries({
    good: {},
    bad: { password: "x" },
    vault: { password: "op://a" },
    proxied: { socks_proxy: "x" },
  })) {
    writeFileSync(`${directory}/context/${name}.json`, JSON.stringify({ ...good, ...more }));
  }
  const list = (flags: string, variables = {}): Promise<string> =>
    run(`dead-letters list S ${flags}`.trim(), { variables: { HOME: home.path, ...variables } });
  const [loggedIn, rejected] = ["stream not found", "Authorization Violation"];
  expect(await list("")).toContain(loggedIn);
  await other.stop();
  expect(await list("")).toContain(loggedIn);
  expect(await list("", { NATS_CONTEXT: "bad" })).toMatch(
    /cannot connect to .*; cannot log in to /,
  );
  expect(await list("--context bad", { NATS_PASSWORD: "secret" })).toContain(loggedIn);
  expect(await list("--password secret", { NATS_PASSWORD: "x" })).toContain(loggedIn);
  expect(await list("--token x")).toContain(rejected);
  expect(await list(`-s ${server.url}`)).toContain(rejected);
  expect(await list(`-s ${server.url} --context good`)).toContain(loggedIn);
  expect(await list("--context none")).toContain('unknown context "none"');
  expect(await list("--context vault")).toContain("uses op://, which is not supported");
  expect(await list("--context proxied")).toContain("sets socks_proxy");
});

const limited = "jetstream { max_file: 1GB, max_mem: 1GB }";
const clustered = 'server_name: a\ncluster { name: c, listen: "127.0.0.1:-1" }';

test.each([
  [limited, "A { jetstream { max_file: 2GB } }", /:2:\d+: error: .*max_file.*"A" has 2.*exit 1$/s],
  [
    limited,
    "A { jetstream { max_mem: 600MB } }, B { jetstream { max_mem: 700MB } }",
    /error: .*max_mem.*"B".*exit 1$/s,
  ],
  [limited, "A { jetstream { max_file: 1GB } }", /exit 0$/],
  [`${limited}\n${clustered}`, "A { jetstream { max_file: 2GB } }", /exit 0$/],
  [
    "jetstream { store_dir: absent/store }",
    "A { jetstream { max_file: 4000TB } }",
    /warning: .*on this machine.*exit 0$/s,
  ],
  [
    `${limited}\nsystem_account: A`,
    "A { jetstream: enabled }",
    /error: .*system account.*exit 1$/s,
  ],
])("config check predicts whether JetStream starts (%#)", async (server, accounts, expected) => {
  const ports = memoryPorts({ [fileName]: `host: 127.0.0.1\naccounts { ${accounts} }\n${server}` });
  expect(await run(`config check ${fileName}`, { ports })).toMatch(expected);
});

test.each([
  ["streams: S", "needs streams and guarantees"],
  ['streams: "A*B", guarantees: recent_reads', "a stream name, or a prefix"],
  ["streams: S, guarantees: linearizable", "linearizable_reads"],
  ["account: NONE, streams: S, guarantees: recent_reads", '"NONE" not found'],
])("config check rejects the required guarantee %s", async (rule, expected) => {
  const ports = memoryPorts({ [fileName]: `jetstream { required_guarantees: [{ ${rule} }] }` });
  const text = await run(`config check ${fileName}`, { ports });
  expect(text).toContain(expected);
  expect(text).toEndWith("exit 1");
});

test("the cluster command prints its addresses, restarts a server, and leaves stores that doctor finds", async () => {
  const inputLines = async function* (): AsyncIterable<string> {
    yield* ["stop n2", "start n2"];
  };
  using store = temporaryDirectory();
  const file = `${store.path}/local.conf`;
  writeFileSync(file, "mqtt { port: -1 }");
  const text = await run(`cluster -p -1 -m -1 -i -c ${file} -sd ${store.path}`, { inputLines });
  expect(text).toMatch(/n3 .* mqtt:\/\/127\.0\.0\.1:\d+\n/);
  expect(text).toMatch(/nats server list --user system --password \w{32}\n/);
  rmSync(`${store.path}/n3/jetstream/.clean`);
  expect(await run(`doctor ${store.path} -c ${file}`)).toMatch(
    /n3: store: the last shutdown.*exit 0$/s,
  );
  expect(text).toMatch(/^A cluster of 3 servers.*\nDashboard: http:\/\/127\.0\.0\.1:\d+\n/s);
  expect(text).toEndWith("n2 is stopped\nn2 is running\nexit 0");
});
