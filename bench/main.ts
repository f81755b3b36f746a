// Implements `bun run bench`: microbenchmarks, then the core NATS rows of bursts.ts against Midge and optionally nats-server. Progress
// goes to stderr, and the tables go to stdout.

import { cpus } from "node:os";
import { readArguments } from "./arguments.ts";
import { burstRows } from "./bursts.ts";
import { runChecksum } from "./checksum.ts";
import { deliverCases } from "./deliver.ts";
import { compare } from "./harness.ts";
import { linkCases } from "./links.ts";
import { matchCases } from "./match.ts";
import { runMicro } from "./micro.ts";
import { parseCases } from "./parse.ts";

const read = readArguments();

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function progress(text: string): void {
  process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${text}` : `${text}\n`);
}

function endProgress(): void {
  if (process.stderr.isTTY) {
    process.stderr.write("\r\x1b[K");
  }
}

const { isQuick } = read;
const processor = cpus()[0]?.model ?? "unknown processor";
print(`machine: ${cpus().length} x ${processor}, ${process.platform}; bun ${Bun.version}`);

if (read.hasMicro) {
  for (const [title, cases] of [
    ["parse", parseCases],
    ["match", matchCases],
    ["deliver", deliverCases],
    ["links", linkCases],
  ] as const) {
    const text = await runMicro(title, cases, isQuick, progress);
    endProgress();
    print(`\n${text}`);
  }
  const checksums = await runChecksum(isQuick, progress);
  endProgress();
  print(`\n${checksums}`);
  print("\nMedians, nanoseconds for each message (deliver: for each delivery).");
}

if (read.hasServer) {
  const rows = burstRows(read.scale).filter(
    ({ name }) => name.startsWith("core ") && read.isSelected(name),
  );
  await compare(rows, read.contestants, read.runs);
}
