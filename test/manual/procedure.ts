// Runs the shell procedures of the manual as written, except that the example ports are replaced
// with free ones. It needs `bash`, `jq` and the `nats` CLI in the PATH, and is skipped with a
// message otherwise.
//
// A comment directly before an `sh` block, or a `ts` or `javascript` block with a program, makes
// the block a step of a procedure:
//
//   <!-- test: PROCEDURE; retry; wait for: TEXT -->
//
// The steps of one procedure run in order in one shell, and every command must succeed. `wait for`
// names output that the step, or a background job, must then print. `retry` repeats a step that a
// reader would run only after an election or a link has settled.

import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { root } from "../architecture/source-files.ts";
import { HeldPorts } from "../support/held-ports.ts";
import { MockS3 } from "../support/mock-s3.ts";
import { serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

export interface Step {
  readonly procedure: string;
  readonly script: string;
  readonly isRetried: boolean;
  readonly expected: string;
}

const maxStepMillis = 120_000;
/** How long one attempt of a retried step waits for its expected output. */
const maxAttemptMillis = 2000;
export const maxProcedureMillis = 600_000;

const markedBlock =
  /^( *)<!-- test: ([\w-]+)(; retry)?(?:; wait for: (.*))? -->\n *```(sh|ts|javascript)\n([\s\S]*?)^ *```/gm;
const examplePort = /\b(?:[4678][24]2\d|8443)\b/g;

function runProgram(program: string): string {
  const runtime = Bun.$.escape(Bun.which("node") ?? process.execPath);
  return `cat >example.mjs <<'END'\n${program}END\n${runtime} example.mjs\n`;
}

export function stepsIn(text: string): readonly Step[] {
  return [...text.matchAll(markedBlock)].map(
    ([, indent = "", procedure = "", retry, expected = "", language, script = ""]) => ({
      procedure,
      script: (language === "sh" ? script : runProgram(script)).replace(
        new RegExp(`^${indent}`, "gm"),
        "",
      ),
      isRetried: retry !== undefined,
      expected,
    }),
  );
}

function freePortsFor(texts: readonly string[]): ReadonlyMap<string, number> {
  using held = new HeldPorts();
  const used = new Set(texts.flatMap((text) => text.match(examplePort) ?? []));
  return new Map([...used].map((port) => [port, held.take()]));
}

/**
 * A Bash session in an empty directory, in which `midge` is the server under test. Its AWS
 * variables name a mock of S3.
 */
export class Shell implements AsyncDisposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), "midge-manual-"));
  readonly #s3 = new MockS3();
  readonly #bash: Bun.Subprocess<"pipe", "ignore", "ignore">;
  readonly #ports: ReadonlyMap<string, number>;

  /** `texts` are the scripts and files whose example ports need free ones. */
  constructor(texts: readonly string[]) {
    this.#ports = freePortsFor(texts);
    const command = serverCommand().map((word) => Bun.$.escape(word));
    writeFileSync(join(this.directory, "midge"), `#!/bin/sh\nexec ${command.join(" ")} "$@"\n`, {
      mode: 0o755,
    });
    writeFileSync(join(this.directory, "output"), "");
    for (const name of ["node_modules", "examples"]) {
      symlinkSync(join(root, name), join(this.directory, name));
    }
    this.#bash = Bun.spawn(["bash"], {
      cwd: this.directory,
      // A clean environment and home directory hide the user's own `nats` contexts.
      env: {
        PATH: `${this.directory}:${process.env["PATH"]}`,
        HOME: this.directory,
        AWS_ENDPOINT_URL: this.#s3.endpoint,
        AWS_ACCESS_KEY_ID: "test-id",
        AWS_SECRET_ACCESS_KEY: "test-secret",
      },
      // The shell leads a process group, which includes everything that it starts.
      detached: true,
      stdin: "pipe",
      stdout: "ignore",
      stderr: "ignore",
    });
    this.#send("exec >>output 2>&1; set -o pipefail; trap 'result=failed' ERR");
    // If the test runner exits without disposing of the shell, the shell's input ends.
    this.#send("trap 'kill -9 -- -$$' EXIT");
  }

  /** Everything that the commands and their background jobs have printed. */
  get output(): string {
    return readFileSync(join(this.directory, "output"), "utf8");
  }

  withFreePorts(text: string): string {
    return text.replace(examplePort, (port) => `${this.#ports.get(port)}`);
  }

  /** Throws if a step fails. */
  async run(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      const deadline = performance.now() + (step.isRetried ? maxStepMillis : 0);
      while (!(await this.#attempt(step).catch(() => false))) {
        if (performance.now() > deadline) {
          throw new Error(`This step failed:\n${step.script}\n${this.output.slice(-4000)}`);
        }
      }
    }
  }

  /**
   * Runs a step once, and returns whether it succeeded. Waits until the servers that it starts are
   * ready.
   */
  async #attempt({ script, expected, isRetried }: Step): Promise<boolean> {
    const start = this.output.length;
    const printed = (): string => this.output.slice(start);
    writeFileSync(join(this.directory, "step.sh"), this.withFreePorts(script));
    this.#send('result=passed; source ~/step.sh </dev/null; echo "[step $result]"');
    const [, result] = await waitUntil(
      "the end of the step",
      () => /\[step (passed|failed)\]/.exec(printed()),
      maxStepMillis,
    );
    const servers = script.match(/^midge .*&$/gm)?.length ?? 0;
    const isComplete = (): boolean =>
      printed().split("Server is ready").length > servers && printed().includes(expected);
    const limit = isRetried ? maxAttemptMillis : maxStepMillis;
    return result === "passed" && waitUntil("the output", isComplete, limit).catch(() => false);
  }

  #send(line: string): void {
    this.#bash.stdin.write(`${line}\n`);
    this.#bash.stdin.flush();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // After a timeout, the shell may be stuck in a step, or the test runner may have killed it.
    try {
      process.kill(-this.#bash.pid, "SIGKILL");
    } catch {
      // The whole process group has already exited.
    }
    await this.#bash.exited;
    this.#s3[Symbol.dispose]();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

const missing = ["bash", "jq", "nats"].filter((program) => Bun.which(program) === null);
if (missing.length > 0) {
  const names = missing.join(" and ");
  process.stderr.write(`Skipping the manual's procedures: ${names} not found in the PATH.\n`);
}

export const canRunProcedures: boolean = missing.length === 0;
