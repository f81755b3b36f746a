// Defines the interface of the leveled log. Callers pass complete lines, which must not contain
// secrets.

export interface Log {
  /** Whether debug logging is enabled. Check it before building an expensive line. */
  readonly isDebug: boolean;
  readonly isTrace: boolean;
  notice(text: string): void;
  warn(text: string): void;
  error(text: string): void;
  fatal(text: string): void;
  debug(text: string): void;
  trace(text: string): void;
}

/** The log's level, format and destination. */
export interface LogSettings {
  readonly isDebug: boolean;
  readonly isTrace: boolean;
  readonly logTime: boolean;
  readonly logTimeUtc: boolean;
  /** Each entry is written as a line of text or as a JSON object. */
  readonly format: "text" | "json";
  /**
   * The log file. If null, the log goes to remote syslog, local syslog or stderr, in that order of
   * preference.
   */
  readonly file: string | null;
  /** The address of a remote syslog server, such as udp://host:514. */
  readonly remoteSyslog: string | null;
  /** Log to the local syslog. */
  readonly syslog: boolean;
  /** The size in bytes at which the file is rotated. 0 disables rotation. */
  readonly sizeLimit: number;
  /** The number of log files to keep, including the current one. 0 keeps all. */
  readonly maxFiles: number;
}

/** A log whose settings may change while the server runs. */
export interface AdjustableLog extends Log {
  /**
   * Throws DiskError if the file or syslog cannot be opened, in which case the old settings stay in
   * effect.
   */
  configure(settings: LogSettings): void;
  /**
   * Reopens the log file after external rotation. Returns false if no file is configured. On
   * failure, throws DiskError and keeps the old file.
   */
  reopen(): boolean;
}
