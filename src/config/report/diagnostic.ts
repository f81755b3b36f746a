// Builds and formats the errors and warnings about locations in a configuration file.

import { shortenedLines } from "../../base/shortened-lines.ts";
import { type ConfigNode, locationOf } from "../syntax/tree.ts";

export interface ConfigDiagnostic {
  /** A note is about a correct setting that behaves differently on nats-server. */
  readonly severity: "error" | "warning" | "note";
  /** If the location is unknown, `file` is "" and `line` and `column` are 0. */
  readonly file: string;
  readonly line: number;
  readonly column: number;
  readonly reason: string;
  /** A suggested spelling, or null if there is no close match. */
  readonly meant: string | null;
}

const withLocation = /^(.+?):(\d+):(\d+): (.*)$/s;
const onLine = /\bon line (\d+)\b/;
const inFile = /^(.+?): (.*)$/s;

export function diagnosticAt(
  severity: ConfigDiagnostic["severity"],
  node: ConfigNode | null,
  reason: string,
  meant: string | null = null,
): ConfigDiagnostic {
  return node === null
    ? { severity, file: "", line: 0, column: 0, reason: shortenedLines(reason), meant }
    : { ...diagnosticIn(severity, `${locationOf(node)}: ${reason}`, ""), meant };
}

/**
 * Builds a diagnostic from a message that starts with its location or mentions a line. `file` is
 * the default file.
 */
export function diagnosticIn(
  severity: ConfigDiagnostic["severity"],
  message: string,
  file: string,
): ConfigDiagnostic {
  const text = shortenedLines(message);
  const [, path, line, column, reason] = withLocation.exec(text) ?? [];
  if (path !== undefined) {
    return {
      // Locations in messages count columns from 0 on the first line and from 1 on all others.
      severity,
      file: path,
      line: Number(line),
      column: Number(column) + Number(line === "1"),
      reason: reason ?? "",
      meant: null,
    };
  }
  const [, named, rest] = inFile.exec(text) ?? [];
  const isNamed = file !== "" && named === file;
  return {
    severity,
    file,
    line: Number(onLine.exec(text)?.[1] ?? 0),
    column: 0,
    reason: isNamed ? (rest ?? "") : text,
    meant: null,
  };
}

/** Formats a diagnostic as "file:line:column: severity: reason", which editors can parse. */
export function diagnosticText(diagnostic: ConfigDiagnostic): string {
  const { severity, file, line, column, reason, meant } = diagnostic;
  const location = [file, line || "", column || ""].filter((part) => part !== "").join(":");
  const hint = meant === null ? "" : ` (did you mean ${JSON.stringify(meant)}?)`;
  return `${location === "" ? "" : `${location}: `}${severity}: ${reason}${hint}`;
}
