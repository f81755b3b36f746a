// Runs a command under the restrictions of a sandbox or of a limited file system, which it imitates
// with a seccomp filter.
//
//   bun restricted.ts RESTRICTION,... COMMAND...

import { ptr } from "bun:ffi";
import { constants } from "node:os";
import { cFunctions } from "../../src/host/c-library.ts";

type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, value: number];

/** The numbers of system calls on x86-64 and on arm64. */
const calls = {
  socket: [41, 198],
  fsync: [74, 82],
  flock: [73, 32],
  statfs: [137, 43],
  syncfs: [306, 267],
  sysinfo: [99, 179],
  ioSetup: [206, 0],
  ioGetEvents: [208, 4],
} as const;

const [load, jumpIfEqual, finish] = [0x20, 0x15, 0x06];
const { errno } = constants;
const [unix, netlink] = [1, 16];

function deny(call: keyof typeof calls, code: number, firstArgument?: number): Instruction[] {
  const argumentCheck: Instruction[] =
    firstArgument === undefined
      ? []
      : [
          [load, 0, 0, 16],
          [jumpIfEqual, 0, 1, firstArgument],
        ];
  return [
    [load, 0, 0, 0],
    [jumpIfEqual, 0, argumentCheck.length + 1, calls[call][process.arch === "x64" ? 0 : 1]],
    ...argumentCheck,
    [finish, 0, 0, 0x50000 | code],
  ];
}

const filters: Readonly<Record<string, readonly Instruction[]>> = {
  "only-ip-sockets": [unix, netlink].flatMap((family) =>
    deny("socket", errno.EAFNOSUPPORT, family),
  ),
  "no-aio": deny("ioSetup", errno.EPERM),
  "no-aio-results": deny("ioGetEvents", errno.EPERM),
  "no-directory-sync": deny("fsync", errno.ENOSYS),
  "no-locks": deny("flock", errno.EPERM),
  "no-statfs": deny("statfs", errno.ENOSYS),
  "no-syncfs": deny("syncfs", errno.EPERM),
  "no-sysinfo": deny("sysinfo", errno.EPERM),
};

const [names = "", ...command] = process.argv.slice(2);
const instructions = names.split(",").flatMap((name) => filters[name] ?? []);
instructions.push([finish, 0, 0, 0x7fff0000]);
// struct sock_fprog, followed by the instructions that it points to.
const program = new BigUint64Array(new ArrayBuffer(8 * (2 + instructions.length)));
program.set([
  BigInt(instructions.length),
  BigInt(ptr(program) + 16),
  ...instructions.map(
    ([code, ifTrue, ifFalse, value]) =>
      (BigInt(value) << 32n) | BigInt(code | (ifTrue << 16) | (ifFalse << 24)),
  ),
]);
const library = cFunctions({
  prctl: { args: ["i32", "u64", "u64", "u64", "u64"], returns: "i32" },
});
const [noNewPrivileges, setSeccomp, filterMode] = [38, 22, 2];
if (
  library?.prctl(noNewPrivileges, 1, 0, 0, 0) !== 0 ||
  library.prctl(setSeccomp, filterMode, ptr(program), 0, 0) !== 0
) {
  throw new Error("cannot install a seccomp filter");
}
process.execve?.(command[0] ?? "", command, process.env);
