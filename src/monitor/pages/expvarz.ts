// Renders /debug/vars in the format of Go's expvar. Only the memory fields that are meaningful for
// Midge are included.

import { goJson } from "../../formats/go-json.ts";
import type { ServerView } from "../server-view.ts";

export interface Expvars {
  readonly memstats: object;
  readonly cmdline: readonly string[];
}

export function expvars(view: ServerView): Expvars {
  const { residentBytes } = view.process();
  return {
    memstats: { Alloc: residentBytes, Sys: residentBytes, HeapAlloc: residentBytes },
    cmdline: [view.software.executableName],
  };
}

/** One variable per line, sorted by name. */
export function expvarText(view: ServerView): string {
  const { cmdline, memstats } = expvars(view);
  return `{\n"cmdline": ${goJson(cmdline)},\n"memstats": ${goJson(memstats)}\n}\n`;
}
