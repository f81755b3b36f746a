// Handles the signals that this process receives, and sends signals to a running server (-sl).

import { nearestWord } from "../base/nearest-word.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import type { Log } from "../ports/log.ts";
import type { ReloadReporter, watchReload } from "./reload-report.ts";

/** The server operations that signals trigger. */
export interface SignalTarget {
  readonly isLameDuck: boolean;
  readonly reloads: {
    /**
     * Requests a reload. Rejects with ServerError if it fails, in which case the old configuration
     * stays in effect.
     */
    add(): Promise<void>;
  };
  lameDuck(): void;
  reopenLog(): void;
  stop(): Promise<void>;
}

type Handled = "SIGINT" | "SIGTERM" | "SIGHUP" | "SIGUSR1" | "SIGUSR2";

const names: Readonly<Record<Handled, string>> = {
  SIGINT: "interrupt",
  SIGTERM: "terminated",
  SIGHUP: "hangup",
  SIGUSR1: "user defined signal 1",
  SIGUSR2: "user defined signal 2",
};

/** The source of signals: the process, or a fake in tests. */
export interface SignalSource {
  on(signal: Handled | "SIGBREAK", action: () => void): unknown;
}

/**
 * Keeps these signals from ending the process. The runtime delivers a signal in a later turn, so
 * `handleSignals` receives it if it is called in this one. SIGINT and SIGTERM still end the
 * process, which may be blocked on a configuration from a pipe.
 */
export function deferSignals(source: SignalSource): void {
  for (const signal of ["SIGHUP", "SIGUSR1", "SIGUSR2"] as const) {
    source.on(signal, () => undefined);
  }
}

export function handleSignals(
  source: SignalSource,
  server: SignalTarget,
  log: Log,
  reporter: ReloadReporter,
): void {
  const actions: Readonly<Record<Handled, () => void | Promise<void>>> = {
    SIGINT: () => server.stop(),
    // Ignore SIGTERM in lame duck mode, so that a supervisor does not cut short the graceful
    // shutdown it requested.
    SIGTERM: () => (server.isLameDuck ? undefined : server.stop()),
    SIGHUP: () => reload(server, log, reporter),
    SIGUSR1: () => server.reopenLog(),
    SIGUSR2: () => server.lameDuck(),
  };
  for (const signal of Object.keys(actions) as Handled[]) {
    source.on(signal, () => {
      log.notice(`Trapped "${names[signal]}" signal`);
      void actions[signal]();
    });
  }
}

/** On Windows, the runtime reports Ctrl-C, Ctrl-Break and a closed console as these signals. */
export function handleConsoleEvents(source: SignalSource, server: SignalTarget, log: Log): void {
  for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"] as const) {
    source.on(signal, () => {
      log.notice(`Trapped "${names.SIGINT}" signal`);
      void server.stop();
    });
  }
}

async function reload(server: SignalTarget, log: Log, reporter: ReloadReporter): Promise<void> {
  const report = reporter.begin();
  try {
    await server.reloads.add();
    report(null);
  } catch (failure) {
    const reason = messageOrRethrow(failure);
    log.error(`Failed to reload server configuration: ${reason}`);
    report(reason);
  }
}

const commands: Readonly<Record<string, string>> = {
  stop: "SIGKILL",
  quit: "SIGINT",
  term: "SIGTERM",
  reopen: "SIGUSR1",
  reload: "SIGHUP",
  ldm: "SIGUSR2",
};

export const noSignalsMessage =
  "--signal needs Unix signals, which Windows does not have: stop the server with Ctrl-C, and reload it with a request to $SYS.REQ.SERVER.<id>.RELOAD";

/** The operations on running processes that -sl needs. */
export interface ProcessTable {
  readonly program: string;
  /**
   * Returns the IDs of other processes with this program's name, or null if they cannot be listed.
   */
  others(): readonly number[] | null;
  /** Returns null if the signal was sent, and otherwise the reason for the failure. */
  send(pid: number, signal: string): string | null;
  /** The text of a file, null when it cannot be read. */
  read(path: string): string | null;
}

/**
 * Sends the signal requested by `-sl command[=pid]`. On failure, the refusal is the message to
 * print.
 */
export function sendSignal(request: string, table: ProcessTable): Result<null, string> {
  const [command = "", target = "", ...rest] = request.split("=");
  if (rest.length > 0) {
    return refused(`invalid signal parameters: [${rest.join(" ")}]`);
  }
  const expression = table.read(target) ?? target;
  const isPattern = expression.endsWith("*");
  const start = isPattern ? expression.slice(0, -1) : expression;
  if (start !== "" && !/^[+-]?\d+$/.test(start)) {
    return refused(`invalid pid: ${start}`);
  }
  const pids = start === "" || isPattern ? table.others() : [Number(start)];
  if (pids === null) {
    return refused("unable to resolve pid, try providing one");
  }
  if (pids.length > 1 && !isPattern) {
    return refused([`multiple ${table.program} processes running:`, ...pids].join("\n"));
  }
  if (pids.length === 0) {
    return refused(`no ${table.program} processes running`);
  }
  const signal = commands[command];
  if (signal === undefined) {
    const nearest = nearestWord(command, Object.keys(commands));
    const hint = nearest === null ? "" : ` (did you mean ${nearest}?)`;
    return refused(`unknown signal ${JSON.stringify(command)}${hint}`);
  }
  const failures = pids
    .filter((pid) => String(pid).startsWith(start) || !isPattern)
    .flatMap((pid) => {
      const reason = table.send(pid, signal);
      return reason === null ? [] : [`\nsignal ${JSON.stringify(command)} ${pid}: ${reason}`];
    });
  return failures.length === 0 ? accepted(null) : refused(failures.join(""));
}

export interface SignalResult {
  readonly isFailure: boolean;
  readonly messages: readonly string[];
}

/** Like `sendSignal`, but also waits for the outcome of each reload. */
export async function signalAndWait(
  request: string,
  table: ProcessTable,
  watch: (pid: number) => ReturnType<typeof watchReload>,
): Promise<SignalResult> {
  const outcomes: Promise<string | null>[] = [];
  const notes: string[] = [];
  const send = (pid: number, signal: string): string | null => {
    const isReload = signal === commands["reload"];
    const wait = isReload ? watch(pid) : null;
    const failure = table.send(pid, signal);
    if (failure === null && wait !== null) {
      outcomes.push(wait().then((error) => error && `process ${pid}: ${error}`));
    } else if (failure === null && isReload) {
      notes.push(`process ${pid}: only sent the signal: its log says whether the reload succeeded`);
    }
    return failure;
  };
  const sent = sendSignal(request, { ...table, send });
  const errors = [sent.ok ? null : sent.refusal, ...(await Promise.all(outcomes))].filter(
    (error) => error !== null,
  );
  return { isFailure: errors.length > 0, messages: [...errors, ...notes] };
}
