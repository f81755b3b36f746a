// Runs the compiled executable under another name and in another directory, as stock test harnesses
// do, and tests it with the official client. It prints one line per check, and exits with code 1 if
// any failed. The optional arguments are the executable (by default dist/midge) and a command that
// runs it, such as an emulator.

import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { executableName } from "./targets.ts";

const root: string = resolve(import.meta.dir, "..");
const directory: string = mkdtempSync(join(tmpdir(), "midge-smoke-"));
const program: string = join(directory, executableName("nats-server"));
const [executable = join(root, "dist", executableName("midge")), ...runner] = process.argv.slice(2);
/** An emulator is many times slower. */
const timeoutMillis: number = runner.length === 0 ? 10_000 : 60_000;
/** The overall timeout, so that the smoke test ends even if something hangs. */
const limitMillis: number = 4 * timeoutMillis;
const isWindows: boolean = process.platform === "win32";
let failed = 0;

async function check(name: string, work: () => void | Promise<void>): Promise<void> {
  try {
    await work();
    process.stdout.write(`smoke: ok ${name}\n`);
  } catch (failure) {
    failed += 1;
    process.stdout.write(`smoke: FAILED ${name}: ${String(failure)}\n`);
  }
}

function demand(condition: boolean, what: string): void {
  if (!condition) {
    throw new Error(what);
  }
}

async function eventually<T>(what: string, look: () => T | null): Promise<T> {
  const end = performance.now() + timeoutMillis;
  while (performance.now() < end) {
    const seen = look();
    if (seen !== null) {
      return seen;
    }
    await Bun.sleep(5);
  }
  throw new Error(`${what} did not come within ${timeoutMillis} ms`);
}

function run(...args: string[]): { code: number | null; out: string; err: string } {
  const done = Bun.spawnSync([...runner, program, ...args], {
    cwd: directory,
    timeout: timeoutMillis,
    killSignal: "SIGKILL",
  });
  return { code: done.exitCode, out: done.stdout.toString(), err: done.stderr.toString() };
}

interface Ports {
  readonly nats: readonly string[];
  readonly monitoring: readonly string[];
}

function readPorts(): Ports | null {
  const name = readdirSync(directory).find((file) =>
    /^nats-server(?:\.exe)?_\d+\.ports$/.test(file),
  );
  return name === undefined
    ? null
    : (JSON.parse(readFileSync(join(directory, name), "utf8")) as Ports);
}

/** A killed server leaves its file behind. */
function removePortsFiles(): void {
  for (const name of readdirSync(directory).filter((file) => file.endsWith(".ports"))) {
    rmSync(join(directory, name));
  }
}

async function talk(connection: NatsConnection): Promise<void> {
  await check("a message reaches its subscriber", async () => {
    const subscription = connection.subscribe("smoke.>", { max: 1 });
    connection.publish("smoke.a", "hello");
    for await (const message of subscription) {
      demand(message.string() === "hello" && message.subject === "smoke.a", message.subject);
    }
  });
  await check("a request is answered", async () => {
    connection.subscribe("echo", { callback: (_, message) => void message.respond(message.data) });
    demand((await connection.request("echo", "ping")).string() === "ping", "another answer");
  });
  await check("a request that nobody serves is told so at once", async () => {
    const failure = await connection.request("nobody", "").then(
      () => null,
      (error: unknown) => error,
    );
    demand(String(failure).includes("no responders"), String(failure));
  });
  await check("a queue group gives each message to one member", async () => {
    let count = 0;
    for (let member = 0; member < 3; member++) {
      connection.subscribe("work", {
        queue: "workers",
        callback: () => {
          count += 1;
        },
      });
    }
    for (let message = 0; message < 100; message++) {
      connection.publish("work");
    }
    await connection.flush();
    demand(count === 100, `${count} deliveries of 100 messages`);
  });
}

async function serve(): Promise<void> {
  const args = ["-p", "-1", "-a", "127.0.0.1", "-m", "-1", "--ports_file_dir", directory];
  const server = Bun.spawn(
    [...runner, program, ...args, "-P", join(directory, "pid"), "-l", join(directory, "log")],
    {
      cwd: directory,
      stdio: ["ignore", "inherit", "inherit"],
    },
  );
  try {
    const ports = await eventually("the ports file", readPorts);
    const connection = await connect({ servers: ports.nats[0] ?? "" });
    await talk(connection);
    await check("the monitoring pages answer", async () => {
      const base = ports.monitoring[0];
      const health = (await (await fetch(`${base}/healthz`)).json()) as { status: string };
      demand(health.status === "ok", JSON.stringify(health));
      const general = (await (await fetch(`${base}/varz`)).json()) as { connections: number };
      demand(general.connections === 1, `${general.connections} connections`);
      const page = await fetch(`${base}/`, { headers: { accept: "text/html" } });
      demand((await page.text()).includes('id="app"'), "browsers get no dashboard");
    });
    await connection.close();
    if (isWindows) {
      await check("it says that Windows has no signals", () => {
        const { code, err } = run("-sl", `term=${server.pid}`);
        demand(code === 1 && err.includes("needs Unix signals"), `exit code ${code}: ${err}`);
      });
      return;
    }
    await check("it stops when asked, cleans up and says so", async () => {
      demand(readFileSync(join(directory, "pid"), "utf8") === String(server.pid), "another pid");
      const { code } = run("-sl", `term=${join(directory, "pid")}`);
      demand(code === 0, `-sl gave ${code}`);
      demand((await server.exited) === 0, `exit code ${server.exitCode}`);
      demand(readPorts() === null && !existsSync(join(directory, "pid")), "files were left");
      demand(
        readFileSync(join(directory, "log"), "utf8").includes("Server Exiting.."),
        "no last line",
      );
    });
  } finally {
    server.kill("SIGKILL");
    await server.exited;
  }
}

setTimeout(() => {
  process.stdout.write(`smoke: FAILED it ends within ${limitMillis} ms\n`);
  process.exit(1);
}, limitMillis).unref();

async function store(): Promise<void> {
  // A symbolic link must set the program's name just as a copy does.
  const link = join(directory, "linked", executableName("nats-server"));
  mkdirSync(join(directory, "linked"));
  // Windows allows only privileged users to create one.
  (isWindows ? copyFileSync : symlinkSync)(resolve(executable), link);
  const args = ["-p", "-1", "-a", "127.0.0.1", "--ports_file_dir", directory];
  const start = () =>
    Bun.spawn(
      [
        ...runner,
        link,
        ...args,
        "-js",
        "-sd",
        join(directory, "store"),
        "-l",
        join(directory, "log"),
      ],
      {
        cwd: directory,
        stdio: ["ignore", "inherit", "inherit"],
      },
    );
  removePortsFiles();
  let server = start();
  try {
    let ports = await eventually("the ports file", readPorts);
    let connection = await connect({ servers: ports.nats[0] ?? "" });
    await (await jetstreamManager(connection)).streams.add({ name: "SMOKE", subjects: ["kept.>"] });
    const acknowledgement = await jetstream(connection).publish("kept.a", "hello");
    demand(acknowledgement.seq === 1, `sequence ${acknowledgement.seq}`);
    server.kill("SIGKILL");
    await server.exited;
    await connection.close();
    removePortsFiles();
    server = start();
    ports = await eventually("the second ports file", readPorts);
    connection = await connect({ servers: ports.nats[0] ?? "" });
    const manager = await jetstreamManager(connection);
    const stored = await manager.streams.getMessage("SMOKE", { seq: 1 });
    demand(stored?.string() === "hello", "the acknowledged message is gone");
    await connection.close();
  } finally {
    server.kill("SIGKILL");
    await server.exited;
  }
}

copyFileSync(executable, program);
try {
  await check("it tells its version under the name it is given", () => {
    const { code, out } = run("--version");
    demand(code === 0 && /^nats-server(?:\.exe)?: v\d+\.\d+\.\d+/.test(out), out);
  });
  await check("it refuses what is not built", () => {
    const config = join(directory, "unsupported.conf");
    writeFileSync(config, "ocsp: true\n");
    const { code, err } = run("-a", "127.0.0.1", "-p", "-1", "-c", config);
    demand(code === 1 && err.includes("is not supported"), `exit code ${code}: ${err}`);
  });
  await check("it serves until it is stopped", serve);
  await check("what was acknowledged is there after a kill", store);
} finally {
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
}
process.exit(failed === 0 ? 0 : 1);
