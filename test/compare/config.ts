// Gives many configuration texts to Midge and nats-server, and lists the differences in result,
// digest or message. Run it with the path of nats-server in MIDGE_REFERENCE: bun
// test/compare/config.ts [a word that the texts contain]

import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { ConfigError } from "../../src/config/config-error.ts";
import { loadOptionsFromText } from "../../src/config/load.ts";
import { validateOptions } from "../../src/config/validate.ts";
import { BunCrypto } from "../../src/host/crypto/bun-crypto.ts";
import { BunDisk } from "../../src/host/disk/bun-disk.ts";
import { environment, files, texts } from "./config-cases.ts";

const name = "t.conf";
const reference: string = process.env["MIDGE_REFERENCE"] ?? "";
const wanted: string = process.argv[2] ?? "";

interface Verdicts {
  readonly text: string;
  readonly ours: string;
  readonly theirs: string;
}

/** The errors that nats-server reports for a value that it requires to be quoted. */
const wantedText =
  /not string$|must be a string|unsupported type|Floats must|Expected a digit|ISO8601|Zulu|out of the range|got '[a-z.]' instead|can not be found|an entry for the mapping|to string|to be (?:a |an array or )?string|to be a subject, or|, got int64/m;

function isValid(verdict: string): boolean {
  return verdict.startsWith("valid");
}

/** Intentional differences. */
const meant: readonly (readonly [string, (verdicts: Verdicts) => boolean])[] = [
  ["not supported yet", ({ ours }) => ours.includes("not supported yet")],
  [
    "an ambiguous list is refused",
    ({ ours }) => /an empty allow list would|deny_imports does not keep/.test(ours),
  ],
  ["what is left open is refused", ({ ours }) => ours.includes("Unexpected EOF.")],
  [
    "a key without a value in a map is refused",
    ({ ours }) => ours.includes("where a map value is expected"),
  ],
  ["a number ends at a closing bracket", ({ text }) => /[0-9][kmg]?b?\]/i.test(text)],
  [
    "a wrong value is refused in words of our own",
    ({ ours, theirs }) => ours.includes(" takes ") && !isValid(theirs),
  ],
  [
    "what only a start would refuse is refused at once",
    ({ ours }) =>
      / takes (?:true, false, accept|will_extend)|missing 'cert_file' and|takes the form|cannot have a mix|invalid ClientAdvertise/.test(
        ours,
      ),
  ],
  [
    "an unknown key is refused in every block, in the same words",
    ({ ours, theirs }) =>
      ours.includes("unknown field") && (isValid(theirs) || theirs.includes("error parsing tls")),
  ],
  [
    "theirs has no place but the last key",
    ({ ours }) => /duplicate remote|Nkey users do not take|Duplicate user/.test(ours),
  ],
  [
    "the accounts of leaf nodes are not checked without a port or a remote",
    ({ text, theirs }) =>
      !/port|listen|remotes/.test(text) && theirs.includes("find local account"),
  ],
  ["an address is not repeated", ({ ours }) => ours.includes("a remote URL requires TLS")],
  ["a port that no address has is refused", ({ ours }) => ours.includes(" takes a port")],
  [
    "what looks like a number is text where text is wanted",
    ({ ours, theirs }) => !ours.includes(" takes ") && wantedText.test(theirs),
  ],
  ["a number beyond 64 bits is text", ({ text }) => /\b99e\b/.test(text)],
  ["there are more escapes", ({ ours }) => ours.includes("Invalid escape character")],
  ["2m is a duration where one is wanted", ({ text }) => /\b2m\b/.test(text)],
  ["include may be a key with its value", ({ text }) => /\binclude: /.test(text)],
  [
    "an error has its place where theirs has none",
    ({ ours, theirs }) => ours.replace(/^t\.conf:\d+:\d+: /gm, "") === theirs,
  ],
  ["a failure of their own", ({ theirs }) => theirs.includes("nil pointer")],
  ["theirs shows an address", ({ theirs }) => /0x[0-9a-f]{6}|conf\.token=/.test(theirs)],
];

/** nats-server reports multiple errors in random order. */
function sorted(message: string): string {
  return message.trim().split("\n").sort().join("\n");
}

function readHere(): string {
  try {
    const ports = {
      disk: new BunDisk(),
      environment: (variable: string) => environment[variable],
      crypto: new BunCrypto(),
    };
    const { options, warnings } = loadOptionsFromText(ports.disk.readText(name), name, ports);
    validateOptions(options);
    return warnings.length > 0 ? sorted(warnings.join("\n")) : `valid (${options.configDigest})`;
  } catch (error) {
    if (error instanceof ConfigError) {
      return sorted(error.message.replaceAll(/ \(did you mean "[^"]*"\?\)$/gm, ""));
    }
    throw error;
  }
}

function readThere(): string {
  const run = Bun.spawnSync([reference, "-t", "-c", name], { env: { ...environment } });
  const said = run.stderr.toString().trim();
  return sorted(said.replace(/^[^:]*: (?:configuration file \S+ is )?/, ""));
}

function compare(): number {
  const directory = mkdtempSync(join(tmpdir(), "midge-config-"));
  const before = process.cwd();
  const tally = new Map<string, number>();
  let differing = 0;
  try {
    process.chdir(directory);
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
    for (const text of texts.filter((one) => one.includes(wanted))) {
      writeFileSync(name, text);
      const verdicts = { text, ours: readHere(), theirs: readThere() };
      const reason =
        verdicts.ours === verdicts.theirs
          ? "equal"
          : (meant.find(([, applies]) => applies(verdicts))?.[0] ?? "different");
      tally.set(reason, (tally.get(reason) ?? 0) + 1);
      if (reason === "different") {
        differing++;
        process.stdout.write(`${JSON.stringify(verdicts, null, 2)}\n`);
      }
    }
  } finally {
    process.chdir(before);
    rmSync(directory, { recursive: true });
  }
  for (const [reason, count] of tally) {
    process.stdout.write(`${String(count).padStart(6)}  ${reason}\n`);
  }
  return differing;
}

if (reference === "" || !existsSync(reference)) {
  process.stdout.write("skipped: MIDGE_REFERENCE does not name a nats-server executable\n");
} else {
  process.exitCode = compare() === 0 ? 0 : 1;
}
