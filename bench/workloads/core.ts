// Runs the microbenchmarks, and then the core NATS rows of bursts.ts against Midge and optionally
// nats-server. Progress goes to stderr, and the tables go to stdout.

import { cpus } from "node:os";
import { runChecksum } from "../micro/checksum.ts";
import { deliverCases } from "../micro/deliver.ts";
import { linkCases } from "../micro/links.ts";
import { matchCases } from "../micro/match.ts";
import { runMicro } from "../micro/micro.ts";
import { parseCases } from "../micro/parse.ts";
import { readArguments } from "../support/arguments.ts";
import { compare } from "../support/harness.ts";
import { burstRows } from "./bursts.ts";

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
