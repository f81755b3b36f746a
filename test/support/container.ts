// Runs the container image. If MIDGE_IMAGE is the tag of a built image, it uses Docker. Otherwise
// it replays the Dockerfile in a chroot with its own namespaces, where the host's programs replace
// the base image and its packages, and MIDGE_SERVER is the executable.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { waitUntil } from "./wait-until.ts";

export type Variant = "root" | "nonroot";

const repository: string = resolve(import.meta.dir, "..", "..");
const { MIDGE_IMAGE: image, MIDGE_SERVER: executable = "" } = process.env;
const isolation = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"];
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

export const canRunContainers: boolean =
  image !== undefined ||
  (executable !== "" &&
    process.getuid?.() === 0 &&
    ["unshare", "nsenter", "ip", "wget", "useradd"].every((name) => Bun.which(name) !== null) &&
    Bun.spawnSync([...isolation, "--mount-proc", "true"]).success);

export class Container implements AsyncDisposable {
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-image-"));
  readonly #name: string = basename(this.#directory).toLowerCase();
  readonly #user: string;
  readonly #child: Bun.Subprocess;

  /** Root runs the shell script `setup` first, to create the files that a user would mount. */
  constructor(variant: Variant, command: readonly string[], setup = "true") {
    const stage = instructionsOf(variant);
    this.#user = stage.findLast(([name]) => name === "USER")?.[1] ?? "0";
    const launch = image === undefined ? this.#replay(stage, setup) : this.#derive(variant, setup);
    const log = Bun.file(join(this.#directory, "log"));
    this.#child = Bun.spawn(["sh", "-c", 'exec "$@" >&2', "sh", ...launch, ...command], {
      cwd: this.#directory,
      stderr: log,
      detached: true,
    });
  }

  get exited(): Promise<number> {
    return this.#child.exited;
  }

  log(): string {
    return readFileSync(join(this.#directory, "log"), "utf8");
  }

  async waitForLog(text: string): Promise<void> {
    await waitUntil(text, () => this.log().includes(text) || this.#child.exitCode !== null, 20_000);
    if (!this.log().includes(text)) {
      throw new Error(`the container exited before it logged "${text}":\n${this.log()}`);
    }
  }

  /** Runs a shell script as `docker exec` does, and returns its output. Throws if it fails. */
  exec(script: string): string {
    if (image !== undefined) {
      return run(["docker", "exec", this.#name, "sh", "-ec", script]);
    }
    const namespaces = `/proc/${this.#child.pid}/ns`;
    return run([
      ...["nsenter", `--mount=${namespaces}/mnt`, `--net=${namespaces}/net`],
      ...[`--pid=${namespaces}/pid_for_children`, ...this.#chroot(this.#user), "sh", "-ec", script],
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) {
      // `--kill-child` does not reach a child that has changed its user, so kill the process group.
      process.kill(-this.#child.pid, "SIGKILL");
    }
    await this.#child.exited;
    if (image !== undefined) {
      run(["docker", "rm", "--force", "--volumes", this.#name]);
      run(["docker", "rmi", this.#name]);
    }
    rmSync(this.#directory, { recursive: true });
  }

  #derive(variant: Variant, setup: string): string[] {
    const base = variant === "root" ? `${image}-root` : `${image}`;
    const user = run(["docker", "inspect", "--format={{.Config.User}}", base]).trim() || "0";
    const file = `FROM ${base}\nUSER 0\nRUN ${JSON.stringify(["sh", "-ec", setup])}\nUSER ${user}`;
    run(["docker", "build", "--tag", this.#name, "-"], file);
    return ["docker", "run", "--network=none", "--name", this.#name, this.#name];
  }

  #chroot(user: string): string[] {
    const root = join(this.#directory, "root");
    return ["chroot", `--userspec=${user}:${user}`, root, "env", "-i", `PATH=${searchPath}`];
  }

  #replay(stage: readonly Instruction[], setup: string): string[] {
    const inside = (commands: string): string =>
      [...this.#chroot("0"), "sh", "-ec", commands].map(quoted).join(" ");
    const steps = stage.map(([name, text]) => {
      if (name === "COPY") {
        const [from = "", to = ""] = text.split(" ").slice(-2);
        const source = text.startsWith("--from") ? resolve(executable) : join(repository, from);
        return `install -D ${quoted(source)} .${to}`;
      }
      return name === "RUN" && !text.startsWith("apt-get") ? inside(text) : "";
    });
    const valuesOf = (wanted: string): string[] =>
      stage.flatMap(([name, text]) => (name === wanted ? text : []));
    const script = [baseImage, ...steps, inside(setup), 'exec "$@"'].join("\n");
    const entryPoint: string[] = JSON.parse(valuesOf("ENTRYPOINT").at(-1) ?? "[]");
    return [
      ...isolation,
      "sh",
      "-ec",
      script,
      "sh",
      ...this.#chroot(this.#user),
      ...valuesOf("ENV"),
      ...entryPoint,
    ];
  }
}

/** The mounts exist only in the container's namespace, and end with it. */
const baseImage = `umask 022; mkdir root; mount -t tmpfs -o mode=755 none root; cd root
mkdir dev etc proc; mkdir -m 1777 tmp; mount -t proc none proc; ip link set lo up
for path in bin sbin lib lib64 usr/bin usr/sbin usr/lib usr/lib64; do
  if [ -d /$path ]; then mkdir -p $path; mount --bind -o ro /$path $path; fi
done
for path in dev/null dev/urandom; do touch $path; mount --bind /$path $path; done
echo root:x:0:0::/:/bin/sh >etc/passwd; echo root:x:0: >etc/group
echo USERGROUPS_ENAB yes >etc/login.defs; echo 127.0.0.1 localhost >etc/hosts`;

type Instruction = readonly [name: string, text: string];

/** The instructions of a stage, after those of the stages that it builds on. */
function instructionsOf(stage: string): readonly Instruction[] {
  const stages = readFileSync(join(repository, "deploy", "Dockerfile"), "utf8").split(/^FROM /m);
  const own = stages.find((text) => text.includes(` AS ${stage}\n`));
  if (own === undefined) {
    return [];
  }
  return [
    ...instructionsOf(own.slice(0, own.indexOf(" "))),
    ...own.matchAll(/^([A-Z]+) (.*)$/gm).map(([, name = "", text = ""]) => [name, text] as const),
  ];
}

export function quoted(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`;
}

function run(command: string[], input = ""): string {
  const { success, stdout, stderr } = Bun.spawnSync(command, { stdin: Buffer.from(input) });
  if (!success) {
    throw new Error(`${command.join(" ")} failed:\n${stdout}${stderr}`);
  }
  return stdout.toString();
}
