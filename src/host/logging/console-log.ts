// Writes the log to stderr, a file or syslog, as JSON or in nats-server's format: `[pid] 2026/11/22
// 21:45:52.349810 [INF] text`.

import { fstatSync, statSync } from "node:fs";
import { devNull } from "node:os";
import { goTime } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { AdjustableLog, LogSettings } from "../../ports/log.ts";
import { loadSyslog } from "../on-demand.ts";
import { localOffsetMinutes } from "./local-time.ts";
import { LogFile, type RotationNotes } from "./log-file.ts";
import { writeToStandardError } from "./pipe-writer.ts";
import type { Severity, Syslog, SyslogNames } from "./syslog.ts";

type Level = "INF" | "DBG" | "WRN" | "ERR" | "FTL" | "TRC";

const colors: Readonly<Record<Level, string>> = {
  INF: "32",
  DBG: "36",
  WRN: "0;93",
  ERR: "31",
  FTL: "31",
  TRC: "33",
};

const severities: Readonly<Record<Level, Severity>> = {
  INF: 5,
  DBG: 7,
  WRN: 4,
  ERR: 3,
  FTL: 2,
  TRC: 5,
};

const levelNames: Readonly<Record<Level, string>> = {
  INF: "info",
  DBG: "debug",
  WRN: "warn",
  ERR: "error",
  FTL: "fatal",
  TRC: "trace",
};

/** Matches the prefix of a log line about a connection. */
const aboutConnection = /^(\S+:\d+) - ([a-z]id:\d+)\b/;
const standardError = 2;

export interface ConsoleLogDeps {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly pid: number;
  /** The program name and host name used in syslog messages. */
  readonly program?: string;
  readonly machine?: string;
  /**
   * Receives the lines when no file is configured. Returns false if it dropped one. Defaults to
   * stderr; tests override it.
   */
  readonly write?: (text: string) => unknown;
  readonly isColored?: boolean;
}

function twoDigits(value: number): string {
  return value < 10 ? `0${value}` : String(value);
}

export class ConsoleLog implements AdjustableLog, RotationNotes {
  readonly #clock: Clock;
  readonly #disk: Disk;
  readonly #names: SyslogNames;
  readonly #prefix: string;
  readonly #writeOut: (text: string) => unknown;
  readonly #isColored: boolean;
  #settings: LogSettings = {
    isDebug: false,
    isTrace: false,
    logTime: true,
    logTimeUtc: false,
    format: "text",
    file: null,
    remoteSyslog: null,
    syslog: false,
    sizeLimit: 0,
    maxFiles: 0,
  };
  #file: LogFile | null = null;
  #syslog: Syslog | null = null;
  /** The current syslog address: "" for the local syslog, null for none. */
  #syslogAddress: string | null = null;
  /** Caches the formatted second, which consecutive lines of a busy log usually share. */
  #second = -1;
  #secondText = "";
  #droppedLines = 0;

  constructor(deps: ConsoleLogDeps) {
    this.#clock = deps.clock;
    this.#disk = deps.disk;
    const { pid, program = "midge", machine = "localhost" } = deps;
    this.#names = { pid, program, machine };
    this.#prefix = `[${pid}] `;
    this.#writeOut = deps.write ?? writeToStandardError;
    this.#isColored = deps.isColored ?? (deps.write === undefined && isTerminal(standardError));
  }

  get isDebug(): boolean {
    return this.#settings.isDebug;
  }

  get isTrace(): boolean {
    return this.#settings.isTrace;
  }

  configure(settings: LogSettings): void {
    const { file } = settings;
    this.#openSyslog(settings);
    if (file !== (this.#file?.path ?? null)) {
      const opened = file === null ? null : new LogFile(file, this.#disk, this.#clock, this);
      this.#file?.[Symbol.dispose]();
      this.#file = opened;
    }
    this.#settings = settings;
    this.#second = -1;
    this.#file?.limit(settings.sizeLimit, settings.maxFiles);
    if (this.#file?.isTooLarge === true) {
      this.notice("Rotating logfile...");
    }
  }

  /** A log file takes precedence over syslog, as in nats-server. */
  #openSyslog({ file, remoteSyslog, syslog }: LogSettings): void {
    const wanted = file === null ? (remoteSyslog ?? (syslog ? "" : null)) : null;
    if (wanted !== this.#syslogAddress) {
      const opened =
        wanted === null ? null : new (loadSyslog().Syslog)(wanted || null, this.#names);
      this.#syslog?.[Symbol.dispose]();
      this.#syslog = opened;
      this.#syslogAddress = wanted;
    }
  }

  reopen(): boolean {
    this.#file?.reopen();
    return this.#file !== null;
  }

  notice(text: string): void {
    this.#write("INF", text);
  }

  warn(text: string): void {
    this.#write("WRN", text);
  }

  error(text: string): void {
    this.#write("ERR", text);
  }

  fatal(text: string): void {
    this.#write("FTL", text);
  }

  debug(text: string): void {
    if (this.#settings.isDebug) {
      this.#write("DBG", text);
    }
  }

  trace(text: string): void {
    if (this.#settings.isTrace) {
      this.#write("TRC", text);
    }
  }

  rotated(backup: string): string {
    return this.#line("INF", `Rotated log, backup saved as ${JSON.stringify(backup)}`);
  }

  rotationFailed(reason: string): string {
    return this.#line("ERR", `Unable to rotate the log file (${reason}), will try again later`);
  }

  purged(name: string): string {
    return this.#line("INF", `Purged log file ${JSON.stringify(name)}`);
  }

  purgeFailed(name: string, reason: string): string {
    const what = `Unable to remove backup log file ${JSON.stringify(name)} (${reason})`;
    return this.#line("ERR", `${what}, will attempt next rotation`);
  }

  #write(level: Level, text: string): void {
    if (this.#syslog !== null) {
      const body = this.#settings.format === "json" ? this.#json(level, text) : text;
      this.#syslog.write(severities[level], body, this.#clock.wallMillis());
      return;
    }
    const line = this.#line(level, text);
    if (this.#file === null) {
      this.#print(line);
    } else {
      this.#file.write(line);
    }
  }

  /** The first line after a gap is preceded by a warning that says how many are missing. */
  #print(line: string): void {
    const dropped = this.#droppedLines;
    const note =
      dropped === 0
        ? ""
        : this.#line("WRN", `Dropped ${dropped} log lines, because stderr was not being read`);
    this.#droppedLines = this.#writeOut(note + line) === false ? dropped + 1 : 0;
  }

  #line(level: Level, text: string): string {
    if (this.#settings.format === "json") {
      return `${this.#json(level, text)}\n`;
    }
    const colored = this.#isColored && this.#file === null;
    const label = colored ? `\x1b[${colors[level]}m${level}\x1b[0m` : level;
    const time = this.#settings.logTime ? this.#time() : "";
    return `${this.#prefix}${time}[${label}] ${text}\n`;
  }

  /** The field names must not change, because external programs parse them. */
  #json(level: Level, text: string): string {
    const [, address, connection] = aboutConnection.exec(text) ?? [];
    return JSON.stringify({
      time: this.#settings.logTime ? goTime(this.#clock.wallNanos()) : undefined,
      level: levelNames[level],
      pid: this.#names.pid,
      connection,
      address,
      message: text,
    });
  }

  #time(): string {
    const micros = Number(this.#clock.wallNanos() / 1000n);
    const second = Math.floor(micros / 1_000_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#secondText = this.#formatSecond(second);
    }
    return `${this.#secondText}.${String(micros % 1_000_000).padStart(6, "0")} `;
  }

  #formatSecond(second: number): string {
    const millis = second * 1000;
    const offsetMinutes = this.#settings.logTimeUtc ? 0 : localOffsetMinutes(millis);
    // Shifting the date by the zone's offset makes its UTC fields show local time.
    const shifted = new Date(millis + offsetMinutes * 60_000);
    const day = [shifted.getUTCMonth() + 1, shifted.getUTCDate()].map(twoDigits);
    const time = [shifted.getUTCHours(), shifted.getUTCMinutes(), shifted.getUTCSeconds()];
    return `${[shifted.getUTCFullYear(), ...day].join("/")} ${time.map(twoDigits).join(":")}`;
  }
}

/**
 * Detects whether a descriptor is a terminal. It uses fstat, because importing node:tty loads much
 * of Node's networking code.
 */
export function isTerminal(descriptor: number): boolean {
  try {
    const found = fstatSync(descriptor);
    return found.isCharacterDevice() && found.rdev !== statSync(devNull).rdev;
  } catch {
    // The descriptor is closed.
    return false;
  }
}
