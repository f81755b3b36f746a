// Tests where the command stores streams without `store_dir`, also beside other servers.

import { expect, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort, freePorts } from "../support/held-ports.ts";
import { RawJetStream } from "../support/jetstream-raw.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

/** A user's home, with a temporary directory that looks like the system's own. */
class Machine implements AsyncDisposable {
  readonly #owned = new AsyncDisposableStack();
  readonly home: string = this.#owned.use(temporaryDirectory()).path;
  readonly temporary: string = join(this.home, "AppData/Local/Temp");
  readonly state: string = join(this.home, ".local/state/midge");

  /** A later variable replaces an earlier one. */
  environment(...variables: readonly string[]): string[] {
    // Bun would otherwise create a missing home for its cache.
    const cache = `BUN_RUNTIME_TRANSPILER_CACHE_PATH=${this.home}/cache`;
    const own = [`HOME=${this.home}`, `TMPDIR=${this.temporary}`, cache];
    return ["env", "XDG_STATE_HOME=", "KUBERNETES_SERVICE_HOST=", ...own, ...variables];
  }

  async start(
    port: number,
    config = "jetstream {}",
    ...variables: readonly string[]
  ): Promise<ServerProcess> {
    const command = [...this.environment(...variables), ...serverCommand()];
    return this.#owned.use(await ServerProcess.start({ command, port, config, flags: ["-js"] }));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#owned.disposeAsync();
  }
}

async function stop(...servers: readonly ServerProcess[]): Promise<void> {
  for (const server of servers) {
    server.signal("SIGTERM");
  }
  await Promise.all(servers.map((server) => server.exited(30_000)));
}

function storeOf(server: ServerProcess): string | undefined {
  return /Store Directory: "(.*)\/jetstream"/.exec(server.log())?.[1];
}

/** How often all processes have opened the file. */
function descriptorsOf(path: string): number {
  const { stdout } = Bun.spawnSync(["sh", "-c", 'find /proc/[0-9]*/fd -lname "$1"', "sh", path]);
  return stdout.toString().split("\n").length - 1;
}

async function create({ port }: ServerProcess, name: string): Promise<void> {
  using js = await RawJetStream.open(port);
  await js.addStream({ name, subjects: [name] });
}

async function streamsOf({ port }: ServerProcess): Promise<unknown> {
  using js = await RawJetStream.open(port);
  return (await js.ask("$JS.API.STREAM.NAMES"))["streams"];
}

test("streams outlast the temporary directory, and a store that appears there later", async () => {
  await using machine = new Machine();
  const first = await machine.start(freePort());
  await create(first, "S");
  await stop(first);
  expect(first.log()).not.toContain("Temporary storage directory");
  expect(existsSync(machine.temporary)).toBeFalse();
  mkdirSync(join(machine.temporary, "nats/jetstream"), { recursive: true });
  const second = await machine.start(freePort());
  expect([storeOf(second), await streamsOf(second)]).toEqual([machine.state, ["S"]]);
});

test.each([
  ["XDG_STATE_HOME=~/zustände", "", "zustände/midge"],
  ["XDG_STATE_HOME=relative", "", ".local/state/midge"],
  ["TMPDIR=~/chosen", ".local/state/midge/jetstream", "chosen/nats"],
  ["LANG=C", "AppData/Local/Temp/nats", ".local/state/midge"],
  ["LANG=C", "AppData/Local/Temp/nats/jetstream", "AppData/Local/Temp/nats"],
  ["KUBERNETES_SERVICE_HOST=127.0.0.1", "", "AppData/Local/Temp/nats"],
  ["KUBERNETES_SERVICE_HOST=127.0.0.1", ".local/state/midge/jetstream", ".local/state/midge"],
  ["HOME=", "", "AppData/Local/Temp/nats"],
  ["HOME=~/missing", "", "AppData/Local/Temp/nats"],
  ["HOME=~/file", "", "AppData/Local/Temp/nats"],
])("with %s and the directory %p, the store is in %s", async (variable, existing, expected) => {
  await using machine = new Machine();
  const { home } = machine;
  mkdirSync(join(home, existing), { recursive: true });
  writeFileSync(join(home, "file"), "");
  writeFileSync(join(home, "server.conf"), "listen: 127.0.0.1:4222, jetstream {}");
  const setting = variable.replace("~", home);
  const check = [...serverCommand(), "config", "check", join(home, "server.conf")];
  const { stdout } = Bun.spawnSync([...machine.environment(setting), ...check]);
  expect(existsSync(join(home, expected, "jetstream"))).toBe(existing === `${expected}/jetstream`);
  const server = await machine.start(freePort(), "jetstream {}", setting);
  expect(storeOf(server)).toBe(join(home, expected));
  const isTemporary = expected.endsWith("/nats");
  expect(server.log().includes("Temporary storage directory")).toBe(isTemporary);
  expect(stdout.toString().includes("temporary directory")).toBe(isTemporary);
});

test("servers on different ports keep their own stores, in whichever order they start", async () => {
  await using machine = new Machine();
  const [one = 0, other = 0] = freePorts(2);
  const [first, second] = [await machine.start(one), await machine.start(other)];
  await create(first, "A");
  await create(second, "B");
  await stop(first, second);
  expect(readdirSync(machine.state).sort()).toEqual(["jetstream", `server-127.0.0.1-${other}`]);
  expect(await streamsOf(await machine.start(other))).toEqual(["B"]);
  expect(await streamsOf(await machine.start(one))).toEqual(["A"]);
});

test.each(["SIGTERM", "SIGKILL"] as const)(
  "a server that has stored nothing beside another one returns to the default store after %s",
  async (signal) => {
    await using machine = new Machine();
    const [port = 0, other = 0] = freePorts(2);
    const side = `${machine.state}/server-127.0.0.1-${port}`;
    let server = await machine.start(port);
    await create(server, "S");
    for (let round = 0; round < 3; round++) {
      await stop(server);
      const guest = await machine.start(other);
      const displaced = await machine.start(port);
      expect(displaced.log()).toContain(`streams are stored in ${side}/`);
      displaced.signal(signal);
      await displaced.exited();
      await stop(guest);
      expect(existsSync(side)).toBe(signal === "SIGKILL");
      server = await machine.start(port);
      expect(await streamsOf(server)).toEqual(["S"]);
    }
  },
  120_000,
);

test("a second server keeps its directory until its last stream is deleted", async () => {
  await using machine = new Machine();
  const [one = 0, other = 0] = freePorts(2);
  const [first, second] = [await machine.start(one), await machine.start(other)];
  await create(second, "B");
  second.signal("SIGKILL");
  await second.exited();
  await stop(first);
  const again = await machine.start(other);
  expect(again.log()).toContain("instead of the default store");
  using js = await RawJetStream.open(other);
  expect(await js.ask("$JS.API.STREAM.DELETE.B")).toMatchObject({ success: true });
  await stop(again);
  expect(readdirSync(machine.state)).toEqual(["jetstream"]);
});

test.each(["shared", "own"])(
  "a server does not start while its predecessor in lame duck mode has the %s store",
  async (store) => {
    await using machine = new Machine();
    if (store === "own") {
      await machine.start(freePort());
    }
    const port = freePort();
    const former = await machine.start(port, 'lame_duck_grace_period: "100s"');
    await create(former, "S");
    using _client = await RawJetStream.open(port);
    former.signal("SIGUSR2");
    await waitUntil("lame duck mode", () => former.log().includes("Entering lame duck mode"));
    await expect(machine.start(port)).rejects.toThrow(
      `in use by another server on 127.0.0.1:${port}`,
    );
    former.signal("SIGKILL");
    await former.exited();
    expect(await streamsOf(await machine.start(port))).toEqual(["S"]);
  },
);

test("a start that fails beside another server leaves its address with the default store", async () => {
  await using machine = new Machine();
  const port = freePort();
  // Like the previous release, a server with `store_dir` does not lock its address.
  const former = await machine.start(port, `jetstream { store_dir: "${machine.state}" }`);
  await create(former, "S");
  await expect(machine.start(port)).rejects.toThrow("already in use");
  await stop(former);
  expect(await streamsOf(await machine.start(port))).toEqual(["S"]);
}, 30_000);

// Only /proc shows that a process is waiting for a lock.
test.skipIf(process.platform !== "linux").each(["standalone", "clustered"])(
  "a %s server waits for its stopping predecessor, and then locks its address against the next",
  async (kind) => {
    await using machine = new Machine();
    const [port = 0, route = 0] = freePorts(2);
    const cluster = `server_name: n, cluster { name: c, listen: "127.0.0.1:${route}" }`;
    const config = `lame_duck_grace_period: "100s"\n${kind === "clustered" ? cluster : ""}`;
    const former = await machine.start(port, config);
    const lock = `${machine.state}/server-127.0.0.1-${port}.lock`;
    former.signal("SIGSTOP");
    former.signal("SIGTERM");
    const starting = machine.start(port, config);
    await waitUntil("the successor", () => descriptorsOf(lock) > 1).finally(() =>
      former.signal("SIGCONT"),
    );
    const successor = await starting;
    expect(storeOf(successor)).toBe(machine.state);
    using _client = await RawJetStream.open(port);
    successor.signal("SIGUSR2");
    await waitUntil("lame duck mode", () => successor.log().includes("Entering lame duck mode"));
    await expect(machine.start(port, config)).rejects.toThrow(
      `in use by another server on 127.0.0.1:${port}`,
    );
    successor.signal("SIGKILL");
  },
  60_000,
);

test("a restart of JetStream keeps its store, although one has appeared in the home", async () => {
  await using machine = new Machine();
  mkdirSync(join(machine.temporary, "nats/jetstream"), { recursive: true });
  const command = [...machine.environment(), ...serverCommand()];
  await using server = await ServerProcess.start({ command, config: "jetstream {}" });
  await create(server, "S");
  mkdirSync(join(machine.state, "jetstream"), { recursive: true });
  for (const [config, line] of [
    ["", /JetStream Shutdown\n/],
    ["jetstream {}", /Restarting JetStream.*Took/s],
  ] as const) {
    writeFileSync(join(server.directory, "server.conf"), config);
    server.signal("SIGHUP");
    await waitUntil("the reload", () => line.test(server.log()));
  }
  expect(await streamsOf(server)).toEqual(["S"]);
});

test("a cluster on one machine keeps its replicas when the temporary directory is cleared", async () => {
  await using machine = new Machine();
  const ports = freePorts(6);
  const members = ports.slice(0, 3).map((port, n) => ({ n, port, route: ports[n + 3] }));
  const routes = JSON.stringify(members.map(({ route }) => `nats://127.0.0.1:${route}`));
  const start = ({ n, port, route }: (typeof members)[number]): Promise<ServerProcess> =>
    machine.start(
      port,
      `server_name: n${n}, cluster { name: c, listen: "127.0.0.1:${route}", routes: ${routes} }`,
    );
  const succeeds = (subject: string, body: object) => async (): Promise<boolean> => {
    using js = await RawJetStream.open(members[0]?.port ?? 0);
    return await js.ask(`$JS.API.${subject}`, body, 2000).then(Boolean, () => false);
  };
  const servers = await Promise.all(members.map(start));
  const config = { name: "S", num_replicas: 3 };
  await waitUntil("the stream", succeeds("STREAM.CREATE.S", config), 60_000, 100);
  await stop(...servers);
  rmSync(machine.temporary, { recursive: true, force: true });
  for (const member of members.toReversed()) {
    await start(member);
  }
  await waitUntil("the stream again", succeeds("STREAM.INFO.S", {}), 60_000, 100);
  expect(readdirSync(machine.state).filter((name) => /^server-.*\d$/.test(name))).toHaveLength(2);
});

test("an embedded server leaves the user's store alone", async () => {
  await using machine = new Machine();
  mkdirSync(join(machine.state, "jetstream"), { recursive: true });
  const program = `import { createServer } from "../../src/index.ts";
    await (await createServer({ config: "jetstream: enabled" })).stop();`;
  const command = [...machine.environment(), process.execPath, "-e", program];
  expect(Bun.spawnSync(command, { cwd: import.meta.dir }).exitCode).toBe(0);
  expect(readdirSync(join(machine.state, "jetstream"))).toEqual([]);
  expect(existsSync(join(machine.temporary, "nats/jetstream"))).toBeTrue();
});
