// What is said of one place in a configuration.

import { type ConfigNode, placeOf } from "../syntax/tree.ts";

export interface ConfigDiagnostic {
  readonly severity: "error" | "warning";
  /** "" and 0 where no place is known. */
  readonly file: string;
  readonly line: number;
  readonly column: number;
  readonly reason: string;
  /** A spelling that may be meant; null when none is near. */
  readonly meant: string | null;
}

const placed = /^(.+?):(\d+):(\d+): (.*)$/s;
const onLine = /\bon line (\d+)\b/;
const inFile = /^(.+?): (.*)$/s;

export function diagnosticAt(
  severity: ConfigDiagnostic["severity"],
  node: ConfigNode | null,
  reason: string,
  meant: string | null = null,
): ConfigDiagnostic {
  return node === null
    ? { severity, file: "", line: 0, column: 0, reason, meant }
    : { ...diagnosticIn(severity, `${placeOf(node)}: ${reason}`, ""), meant };
}

/** Of a line of text that begins with its place, or names a line; `file` is where it is from else. */
export function diagnosticIn(
  severity: ConfigDiagnostic["severity"],
  text: string,
  file: string,
): ConfigDiagnostic {
  const [, path, line, column, reason] = placed.exec(text) ?? [];
  if (path !== undefined) {
    return {
      // Places count columns from 0 on the first line, and from 1 on all others.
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

/** file:line:column: severity: reason, as editors read it. */
export function diagnosticText({
  severity,
  file,
  line,
  column,
  reason,
  meant,
}: ConfigDiagnostic): string {
  const place = [file, line || "", column || ""].filter((part) => part !== "").join(":");
  const hint = meant === null ? "" : ` (did you mean ${JSON.stringify(meant)}?)`;
  return `${place === "" ? "" : `${place}: `}${severity}: ${reason}${hint}`;
}
