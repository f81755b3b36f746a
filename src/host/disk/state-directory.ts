// Finds the directory in which the user's programs keep their state, as the XDG Base Directory
// Specification defines it.

import { accessSync, constants, existsSync, statSync } from "node:fs";
import { dirname, isAbsolute } from "node:path";
import type { StateDirectory } from "../../ports/host.ts";
import { system } from "../system/system.ts";

/** Creates nothing. Returns null if the user has no home directory. */
export function stateDirectory(): StateDirectory | null {
  const [chosen = "", home = ""] = ["XDG_STATE_HOME", "HOME"].map(system.environment);
  if (!(isAbsolute(chosen) || (isAbsolute(home) && existsSync(home)))) {
    return null;
  }
  const path = system.withSlashes(`${isAbsolute(chosen) ? chosen : `${home}/.local/state`}/midge`);
  return { path, isWritable: mayCreateIn(path) };
}

function mayCreateIn(path: string): boolean {
  let nearest = path;
  while (!existsSync(nearest) && dirname(nearest) !== nearest) {
    nearest = dirname(nearest);
  }
  try {
    accessSync(nearest, constants.W_OK);
    return statSync(nearest).isDirectory();
  } catch {
    return false;
  }
}
