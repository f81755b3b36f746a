// Finds the local time zone offset for log lines. The JavaScript engine identifies the zone by the
// name that /etc/localtime links to, which is wrong if a container has the host's file mounted
// there. A zone without daylight saving time is therefore read from the file itself.

import { readFileSync } from "node:fs";

/**
 * Matches the last line (a POSIX TZ string) of the file of a fixed-offset zone: a name and the
 * hours west of Greenwich.
 */
const fixedZone: RegExp = /^(?:[A-Za-z]{3,}|<[-+0-9A-Za-z]+>)([-+]?)(\d{1,2})(?::(\d\d))?$/;

/**
 * Returns the minutes east of UTC given by a zone file's last line, or null if the offset varies
 * during the year.
 */
export function fixedOffset(lastLine: string): number | null {
  const match = fixedZone.exec(lastLine);
  if (match === null) {
    return null;
  }
  const minutes = Number(match[2]) * 60 + Number(match[3] ?? 0);
  return match[1] === "-" || minutes === 0 ? minutes : -minutes;
}

function offsetOfZoneFile(): number | null {
  const zone = process.env["TZ"];
  if (zone !== undefined && zone !== "" && !/^[A-Za-z][-+\w/]*$/.test(zone)) {
    return null;
  }
  const path = zone === undefined ? "/etc/localtime" : `/usr/share/zoneinfo/${zone || "UTC"}`;
  try {
    const lines = readFileSync(path, "latin1").split("\n");
    return fixedOffset(lines.at(-2) ?? "");
  } catch {
    return null;
  }
}

let known: number | null | undefined;

/** Minutes to add to UTC. */
export function localOffsetMinutes(wallMillis: number): number {
  if (known === undefined) {
    known = offsetOfZoneFile();
  }
  return known ?? 0 - new Date(wallMillis).getTimezoneOffset();
}
