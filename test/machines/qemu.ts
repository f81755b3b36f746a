// Boots a Debian kernel under QEMU on machines unlike the developer's, and runs guest.ts there
// against the compiled executable. It needs a Debian host with qemu-system-arm, qemu-system-x86 and
// cpio, and keeps its downloads in build/machines/.
//
//   bun test/machines/qemu.ts [MACHINE [EXECUTABLE]]

import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join, resolve } from "node:path";
import { compile } from "../../scripts/compile.ts";
import { installRuntime } from "../../scripts/targets.ts";
import { DebianPackages, outputOf } from "./debian-packages.ts";

interface Machine {
  readonly target: string;
  readonly architecture: string;
  readonly kernelPackage: string;
  readonly emulator: string;
  readonly hardware: readonly string[];
  readonly console: string;
  /**
   * The line in which the guest must describe itself, which proves that it is the intended machine.
   */
  readonly description: string;
}

const machines: Readonly<Record<string, Machine>> = {
  "arm64-16k": {
    target: "linux-arm64",
    architecture: "arm64",
    kernelPackage: "linux-image-arm64-16k",
    emulator: "qemu-system-aarch64",
    // The CPU of the Raspberry Pi 5.
    hardware: ["-machine", "virt", "-cpu", "cortex-a76"],
    console: "ttyAMA0",
    description: "arm64, pages of 16 KiB, with WASM SIMD",
  },
  "x64-no-avx": {
    target: "linux-x64",
    architecture: "amd64",
    kernelPackage: "linux-image-cloud-amd64",
    emulator: "qemu-system-x86_64",
    // The oldest CPU that Bun supports, from 2008.
    hardware: ["-cpu", "Nehalem"],
    console: "ttyS0",
    description: "x64, pages of 4 KiB, without WASM SIMD",
  },
};

const limitMillis: number = 30 * 60_000;

const init = `#!/usr/bin/busybox sh
/usr/bin/busybox --install -s /usr/bin
mkdir -p /proc /sys /dev /tmp
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t devtmpfs dev /dev
ip link set lo up
/bun /guest.js /midge
echo "guest: exit code $?"
poweroff -f
`;

/** Creates `kernel`, and `root` with a shell and the C library, unless an earlier run has. */
function download(machine: Machine, directory: string): void {
  if (existsSync(join(directory, "kernel"))) {
    return;
  }
  rmSync(directory, { recursive: true, force: true });
  const packages = new DebianPackages(machine.architecture, join(directory, "apt"));
  packages.unpack(["busybox-static", "libc6"], join(directory, "root"));
  for (const name of ["lib", "lib64"]) {
    symlinkSync(`usr/${name}`, join(directory, "root", name));
  }
  const boot = join(directory, "apt", "kernel", "boot");
  packages.unpack([packages.dependencyOf(machine.kernelPackage)], join(boot, ".."));
  const image = readdirSync(boot).find((name) => name.startsWith("vmlinuz")) ?? "vmlinuz";
  renameSync(join(boot, image), join(directory, "kernel"));
  rmSync(join(directory, "apt"), { recursive: true });
}

async function packRoot(
  machine: Machine,
  directory: string,
  executable: string | undefined,
): Promise<void> {
  const root = join(directory, "root");
  if (executable === undefined) {
    compile(machine.target, join(root, "midge"));
  } else {
    copyFileSync(executable, join(root, "midge"));
  }
  copyFileSync(installRuntime(machine.target), join(root, "bun"));
  await Bun.build({
    entrypoints: [join(import.meta.dir, "guest.ts")],
    outdir: root,
    target: "bun",
  });
  writeFileSync(join(root, "init"), init, { mode: 0o755 });
  outputOf(["sh", "-c", "find . | cpio --quiet -o -H newc >../initrd"], root);
}

async function passes(
  name: string,
  machine: Machine,
  executable: string | undefined,
): Promise<boolean> {
  const directory = resolve(import.meta.dir, "../../build/machines", name);
  mkdirSync(directory, { recursive: true });
  download(machine, directory);
  await packRoot(machine, directory, executable);
  const emulator = Bun.spawn(
    [
      machine.emulator,
      ...machine.hardware,
      ...["-m", "2048", "-nographic", "-no-reboot", "-nic", "none"],
      ...["-kernel", "kernel", "-initrd", "initrd"],
      ...["-append", `console=${machine.console} quiet panic=-1`],
    ],
    { cwd: directory, stdin: "ignore", timeout: limitMillis },
  );
  let output = "";
  for await (const text of emulator.stdout.pipeThrough(new TextDecoderStream())) {
    output += text;
    // The firmware's escape sequences would clear the terminal.
    process.stdout.write(text.replaceAll("\x1b", ""));
  }
  return output.includes(`guest: ${machine.description}`) && output.includes("guest: exit code 0");
}

const [wanted, given] = process.argv.slice(2);
for (const name of wanted === undefined ? Object.keys(machines) : [wanted]) {
  const machine = machines[name];
  const missing = [machine?.emulator ?? "", "cpio", "apt-get"].filter(
    (program) => !Bun.which(program),
  );
  if (machine === undefined) {
    process.stdout.write(
      `${name}: unknown machine: choose from ${Object.keys(machines).join(", ")}\n`,
    );
    process.exitCode = 2;
  } else if (missing.length > 0) {
    process.stdout.write(`${name}: not run, because this machine lacks ${missing.join(", ")}\n`);
    process.exitCode = 2;
  } else if (await passes(name, machine, given)) {
    process.stdout.write(`${name}: passed\n`);
  } else {
    process.stdout.write(`${name}: FAILED\n`);
    process.exitCode = 1;
  }
}
