// Tests the container image with the commands, mounts and health checks that people use with the
// official NATS images. It needs either MIDGE_IMAGE and Docker, or MIDGE_SERVER and root.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { certificateFiles } from "../support/certificate-files.ts";
import { Container, canRunContainers, quoted, type Variant } from "../support/container.ts";

const ready = "Server is ready";
const secured = "http: 8222, authorization { token: secret }";

function write(path: string, text: string): string {
  return `mkdir -p $(dirname ${path}); echo ${quoted(text)} >${path};`;
}

async function varz(container: Container): Promise<unknown> {
  await container.waitForLog(ready);
  return JSON.parse(container.exec("wget -qO- http://localhost:8222/varz"));
}

describe.skipIf(!canRunContainers).each<Variant>(["nonroot", "root"])("the %s image", (variant) => {
  test("stores streams in /data, passes health checks and stops cleanly", async () => {
    await using container = new Container(variant, []);
    expect(await varz(container)).toMatchObject({
      jetstream: { config: { store_dir: "/data/jetstream" } },
    });
    container.exec("wget --no-verbose --tries=1 --spider http://localhost:8222/healthz");
    expect(container.exec("id -u; cat /proc/1/comm")).toBe(
      variant === "root" ? "0\nnats-server\n" : "4222\nmidge\n",
    );
    container.exec("kill 1");
    expect(await container.exited).toBe(0);
  });

  test.each([
    ["/nats-server.conf", "/nats-server"],
    ["/etc/nats/nats-server.conf", "midge"],
  ])("reads a mounted %s, and %s reloads it", async (path, program) => {
    await using container = new Container(variant, [], write(path, secured));
    expect(await varz(container)).toMatchObject({ auth_required: true });
    container.exec(`${program} --signal reload`);
    await container.waitForLog("Reloaded server configuration");
  });
});

describe.skipIf(!canRunContainers)("the image", () => {
  test.each([
    [["nats-server", "-v"], "nats-server: v"],
    [["/nats-server", "-v"], "nats-server: v"],
    [["sh", "-c", "nats-server -v"], "nats-server: v"],
    [["help"], "--jetstream"],
    [["config", "schema"], '"$schema"'],
  ])("runs the command %j", async (command, output) => {
    await using container = new Container("nonroot", command);
    expect([await container.exited, container.log()]).toEqual([0, expect.stringContaining(output)]);
  });

  const plain = ["-js", "-m", "8222"];
  test.each([
    [plain, "true", "/data"],
    [["nats-server", ...plain], "true", "/data"],
    [[], write("/nats-server.conf", "http: 8222, jetstream {}"), "/data"],
    [[], write("/nats-server.conf", "http: 8222, jetstream { store_dir: /tmp/a }"), "/tmp/a"],
    [[...plain, "--default_store_dir", "/tmp/b"], "true", "/tmp/b"],
    [plain, "mkdir -p /tmp/nats/jetstream; chown -R 4222 /tmp/nats", "/tmp/nats"],
    [plain, "chown 0 /data", "/tmp/nats"],
  ])("with the command %j after `%s` stores streams in %s", async (command, setup, directory) => {
    await using container = new Container("nonroot", command, setup);
    expect(await varz(container)).toMatchObject({
      jetstream: { config: { store_dir: `${directory}/jetstream` } },
    });
  });

  // Docker's build cannot mount anything. Here, ramfs takes the place of a volume.
  test.skipIf(process.env["MIDGE_IMAGE"] !== undefined).each<[Variant, string[], string, string]>([
    ["nonroot", plain, "ramfs", "/tmp/nats"],
    ["root", ["env", "HOME=/etc", "nats-server", ...plain], "ramfs", "/tmp/nats"],
    ["nonroot", plain, "tmpfs", "/data"],
  ])("as %s with %j and %s at /tmp stores streams in %s", async (variant, command, type, path) => {
    const setup = `mount -t ${type} none /tmp; chmod 1777 /tmp`;
    await using container = new Container(variant, command, setup);
    expect(await varz(container)).toMatchObject({
      jetstream: { config: { store_dir: `${path}/jetstream` } },
    });
  });

  const mounted = write("/etc/nats/nats-server.conf", secured);
  test.each([
    ["is private", `${mounted} chmod 600 /etc/nats/*`, "chown -R 4222"],
    ["is in a private directory", `${mounted} chmod 700 /etc/nats`, "chown -R 4222"],
    ["is a directory", "mkdir /nats-server.conf", "is a directory"],
    ["is ambiguous", mounted + write("/nats-server.conf", "port: 4222"), "choose one"],
  ])("does not start if the mounted file %s", async (_, setup, error) => {
    await using container = new Container("nonroot", [], setup);
    expect([await container.exited, container.log()]).toEqual([1, expect.stringContaining(error)]);
  });

  test.each([
    ["is empty", "mkdir /store"],
    ["has a private store", "mkdir -m 777 /store; mkdir -m 700 /store/jetstream"],
  ])("names the remedies for root's volume that %s", async (_, setup) => {
    await using refused = new Container("nonroot", ["-js", "-sd", "/store"], setup);
    expect(await refused.exited).toBe(1);
    expect(refused.log()).toMatch(/permission denied.*chown -R 4222.*-root/);
    await using root = new Container(
      "root",
      ["-c", "nats-server.conf", "-js", "-sd", "/store"],
      setup,
    );
    expect(await varz(root)).toMatchObject({
      jetstream: { config: { store_dir: "/store/jetstream" } },
    });
  });
});

test.skipIf(!canRunContainers)(
  "the manual's systemd procedure keeps secrets private, and reloads",
  async () => {
    const read = (path: string): string =>
      readFileSync(join(import.meta.dir, "../..", path), "utf8");
    const steps =
      read("docs/operations.md").match(/(?<=^sudo )(?:useradd|install .*\/etc\/midge).*/gm) ?? [];
    const unit = read("deploy/midge.service");
    const [user, start = ""] = [/^User=(.*)/m, /^ExecStart=(.*)/m].map(
      (key) => key.exec(unit)?.[1],
    );
    const config = `${secured}, tls { cert_file: /etc/midge/server.pem, key_file: /etc/midge/server.key }`;
    const files = Object.entries({ ...certificateFiles, "my.conf": config });
    const setup = [...files.map(([name, text]) => write(name, text)), ...steps].join("\n");
    const command = `setpriv --reuid=${user} --regid=${user} --clear-groups ${start}`;
    await using container = new Container("root", command.split(" "), setup);
    expect(await varz(container)).toMatchObject({ auth_required: true, tls_required: true });
    expect(container.exec("find /etc/midge -perm /027")).toBe("");
    const installs = steps.filter((step) => step.startsWith("install"));
    container.exec(["echo max_payload: 99 >>my.conf", ...installs, "kill -HUP 1"].join("\n"));
    await container.waitForLog("Reloaded server configuration");
    expect(await varz(container)).toMatchObject({ max_payload: 99 });
  },
);
