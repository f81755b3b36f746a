#!/usr/bin/env bun
// This is the program. It parses the command line, runs the server or a subcommand, and sets the
// exit code.

import type { Gradual } from "../base/gradual.ts";
import { messageOrRethrow, ServerError } from "../base/server-error.ts";
import { shortenedLines } from "../base/shortened-lines.ts";
import { withAccessAdvice } from "../base/start-error.ts";
import { changesBetween } from "../config/diff/changes.ts";
import type { Flags } from "../config/flags.ts";
import {
  type ConfigPorts,
  configure,
  configureGradually,
  type LoadedOptions,
} from "../config/load.ts";
import { keepingLocalListeners } from "../config/local-listeners.ts";
import type { Options } from "../config/options/options.ts";
import type { AccountDefinitions } from "../definitions/definition.ts";
import { BunHost } from "../host/bun-host.ts";
import { jitWarning } from "../host/bun-process.ts";
import { maxLockWaitMillis } from "../host/disk/file-lock.ts";
import { loneClient } from "../host/disk/lone-client.ts";
import { stateDirectory } from "../host/disk/state-directory.ts";
import { preloadUnlessCompiled } from "../host/libraries.ts";
import { writeToStandardError } from "../host/logging/pipe-writer.ts";
import { createStatusFile, statusFileOf } from "../host/status-file.ts";
import { system } from "../host/system/system.ts";
import type { LogSettings } from "../ports/log.ts";
import { buildVersion, serverVersion } from "../protocol/version.ts";
import { loadDefinitionsReader, loadRequestCode } from "../server/on-demand.ts";
import { Server } from "../server/server.ts";
import { parseArguments, type Request } from "./arguments.ts";
import type { Command, Terminal } from "./command.ts";
import { ReloadReporter, watchReload } from "./reload-report.ts";
import {
  deferSignals,
  handleConsoleEvents,
  handleSignals,
  noSignalsMessage,
  type ProcessTable,
  signalAndWait,
} from "./signals.ts";
import { tlsHelp, usage } from "./usage.ts";

const host: BunHost = Object.assign(new BunHost("midge"), { stateDirectory });
const program: string = host.process.executableName;
/** The exit code for an internal error. Most other failures exit with 1. */
const errorExitCode = 2;
/** The exit code of `--test_reload` for a valid configuration that needs a restart. */
const restartExitCode = 3;

/** The result of the last write. A pipe takes a long text in parts, and exiting drops the rest. */
let printed: Promise<NodeJS.ErrnoException | null | undefined> = Promise.resolve(null);

function print(text: string): 0 {
  printed = new Promise((resolve) => process.stdout.write(text, resolve));
  return 0;
}

function fail(message: string): 1 {
  process.stderr.write(`${program}: ${shortenedLines(message)}\n`);
  return 1;
}

async function* inputLines(): AsyncIterable<string> {
  // A server reads no input, and does not load this module.
  const { createInterface } = await import("node:readline");
  yield* createInterface({ input: process.stdin });
}

/** A terminal that reports no size cannot be redrawn. */
function terminalOf(): Terminal | undefined {
  const { stdout, env } = process;
  return stdout.isTTY && stdout.rows > 0 && env["TERM"] !== "dumb" ? stdout : undefined;
}

function interrupted(): Promise<void> {
  return new Promise((resolve) => {
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"]) {
      process.on(signal, () => resolve());
    }
  });
}

const processes: ProcessTable = {
  program,
  others: () => host.process.othersNamed(program),
  send: (pid, signal) => {
    try {
      process.kill(pid, signal);
      return null;
    } catch (failure) {
      const code = failure instanceof Error && "code" in failure ? String(failure.code) : "EINVAL";
      const words: Record<string, string> = {
        ESRCH: "no such process",
        EPERM: "operation not permitted",
      };
      return words[code] ?? code;
    }
  },
  read: (path) => {
    try {
      return host.disk.readText(path);
    } catch {
      return null;
    }
  },
};

const ports: ConfigPorts = {
  disk: host.disk,
  environment: (name) => host.process.environment(name),
  crypto: host.crypto,
};

/** Throws ServerError if the configuration is invalid. */
function readOptions(flags: Flags): LoadedOptions {
  return configure(flags, ports);
}

function* readAgain(flags: Flags): Gradual<Options> {
  const { options } = yield* configureGradually(flags, ports);
  return options;
}

function check(flags: Flags, reloadTo: string | undefined): number {
  if ((flags.config ?? "") === "") {
    return fail("must specify [-c, --config] option to check configuration file syntax");
  }
  const loaded = readOptions(flags);
  const { options, warnings } = loaded;
  if (warnings.length > 0) {
    return fail(warnings.join("\n"));
  }
  // Some errors are only detected when the accounts' imports and exports are connected.
  const definitions = flags.definitions
    ? loadDefinitionsReader().readDefinitionsFile(flags.definitions, ports)
    : null;
  const server = makeServer(loaded, null, definitions);
  const obstacles =
    reloadTo === undefined ? [] : reloadObstacles(server, { ...flags, config: reloadTo });
  if (obstacles.length > 0) {
    fail(obstacles.join("; "));
    return restartExitCode;
  }
  const what = `configuration file ${options.configFile} is valid (${options.configDigest})`;
  process.stderr.write(`${program}: ${what}\n`);
  if (reloadTo !== undefined) {
    process.stderr.write(`${program}: configuration file ${reloadTo} can be reloaded\n`);
  }
  return 0;
}

/**
 * Lists the changes that need a restart. Throws ServerError if the new configuration is invalid.
 */
function reloadObstacles(server: Server, flags: Flags): readonly string[] {
  const next = readOptions(flags);
  makeServer(next, null);
  const { unsupported } = changesBetween(
    server.options,
    keepingLocalListeners(server.options, next.options),
  );
  if (unsupported.length > 0) {
    return unsupported;
  }
  const operators = server.accountSource.prepareOperators(next.options);
  return operators.ok ? [] : [operators.refusal];
}

/**
 * Throws ServerError. Account errors are prefixed with the location of the accounts in the
 * configuration file.
 */
function makeServer(
  loaded: LoadedOptions,
  reread: (() => Gradual<Options>) | null,
  definitions: AccountDefinitions | null = null,
): Server {
  try {
    return new Server(loaded.options, host, reread, definitions);
  } catch (failure) {
    const location = loaded.accountsLocation;
    if (failure instanceof ServerError && failure.code === "accounts" && location !== null) {
      const lines = failure.message.split("\n").map((line) => `${location}: ${line}`);
      throw withMessage(failure, lines.join("\n"));
    }
    throw failure;
  }
}

function withMessage(failure: ServerError, message: string): ServerError {
  return new ServerError(failure.code, message, failure);
}

function openLog(settings: LogSettings): void {
  try {
    host.log.configure(settings);
  } catch (failure) {
    throw failure instanceof ServerError
      ? withMessage(
          failure,
          `error ${settings.file === null ? "connecting to syslog" : "opening file"}: ${failure.message}`,
        )
      : failure;
  }
}

async function serve(flags: Flags): Promise<number> {
  // Nothing may be awaited from here until the signals are handled.
  if (system.hasSignals) {
    deferSignals(process);
  }
  const reporter = new ReloadReporter(createStatusFile());
  const loaded = readOptions(flags);
  for (const warning of loaded.warnings) {
    writeToStandardError(`${warning}\n`);
  }
  preloadUnlessCompiled(loadRequestCode);
  const definitions = flags.definitions
    ? loadDefinitionsReader().readStartupDefinitions(flags.definitions, ports)
    : null;
  const server = makeServer(loaded, () => readAgain(flags), definitions);
  openLog(loaded.options.log);
  for (const note of [...loaded.notes, jitWarning()].filter((text) => text !== null)) {
    host.log.warn(note);
  }
  host.disk.queuesChanges = true;
  loneClient.isEnabled = loaded.options.cluster === null;
  host.disk.predecessorWaitMillis = maxLockWaitMillis;
  if (loaded.options.cluster !== null && system.isLinux) {
    host.disk.lockOptions = { isUntilExit: true, waitMillis: maxLockWaitMillis };
  }
  if (system.hasSignals) {
    handleSignals(process, server, host.log, reporter);
  } else {
    handleConsoleEvents(process, server, host.log);
  }
  try {
    await server.start();
  } catch (failure) {
    host.log.fatal(withAccessAdvice(messageOrRethrow(failure), process.getuid?.()));
    return 1;
  }
  // A reload that enables JetStream must not block the clients.
  host.disk.lockOptions = { ...host.disk.lockOptions, waitMillis: 0 };
  host.disk.predecessorWaitMillis = 0;
  return server.whenStopped;
}

async function signalServers(request: string): Promise<number> {
  const { isFailure, messages } = await signalAndWait(request, processes, (pid) => {
    const read = statusFileOf(pid);
    return read && watchReload(read, host.timers);
  });
  for (const message of messages) {
    process.stderr.write(`${program}: ${shortenedLines(message)}\n`);
  }
  return isFailure ? 1 : 0;
}

function runRequest(request: Request, commands: readonly Command[]): number | Promise<number> {
  switch (request.kind) {
    case "version":
      return print(`${program}: v${serverVersion} (midge ${buildVersion(host.process)})\n`);
    case "help":
      return print(usage(program, commands));
    case "tls-help":
      return print(tlsHelp());
    case "misused":
      process.stderr.write(`${shortenedLines(request.message)}\n`);
      return 1;
    case "refused":
      return fail(request.message);
    case "signal":
      return system.hasSignals ? signalServers(request.command) : fail(noSignalsMessage);
    case "check":
      return check(request.flags, request.reloadTo);
    case "serve":
      return serve(request.flags);
  }
}

async function main(): Promise<number> {
  const args = process.argv.slice(2);
  try {
    const request = parseArguments(args);
    if (request.kind === "serve") {
      return await serve(request.flags);
    }
    // A server loads neither the commands nor the stream behind process.stdout.
    const { commands, runCommand } = await import("./commands.ts");
    process.stdout.on("error", () => undefined);
    const names = commands.map(({ name }) => name);
    const deps = {
      program,
      print,
      fail,
      host,
      ports,
      inputLines,
      interrupted,
      terminal: terminalOf(),
    };
    return (
      (await runCommand(args, deps)) ?? (await runRequest(parseArguments(args, names), commands))
    );
  } catch (failure) {
    return fail(withAccessAdvice(messageOrRethrow(failure), process.getuid?.()));
  }
}

/** Exits explicitly, because the runtime would keep running while a top-level await is pending. */
function stopBecauseOf(error: unknown): never {
  host.log.fatal(`A fault of the server (an internal error) is stopping it: ${traceOf(error)}`);
  process.exit(errorExitCode);
}

/** Returns the stack trace of the error and of its chain of causes. */
function traceOf(error: unknown): string {
  if (!(error instanceof Error)) {
    return String(error);
  }
  const own = error.stack ?? String(error);
  return error.cause === undefined ? own : `${own}\ncaused by ${traceOf(error.cause)}`;
}

process.on("uncaughtException", stopBecauseOf);
process.on("unhandledRejection", stopBecauseOf);
const exitCode: number = await main();
const unprinted: Awaited<typeof printed> = await printed;
// A reader such as `head` may close the pipe early.
const isPrinted: boolean = !unprinted || unprinted.code === "EPIPE";
process.exit(isPrinted ? exitCode : fail(`cannot write the output: ${unprinted?.message}`));
