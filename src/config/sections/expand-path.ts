// Paths of files as people write them: with variables of the environment, and ~ for their home.

import { ConfigError } from "../config-error.ts";
import type { LeafnodeRemote } from "../options/leafnode-options.ts";
import type { Environment } from "../syntax/include.ts";

export function withExpandedPath(remote: LeafnodeRemote, environment: Environment): LeafnodeRemote {
  const { credentialsFile: file } = remote;
  return file === null ? remote : { ...remote, credentialsFile: expandPath(file, environment) };
}

/** Throws ConfigError without a home to put for ~. */
function expandPath(path: string, environment: Environment): string {
  const expanded = path.replace(
    /\$(?:\{([^{}]*)\}|([A-Za-z0-9_]+))/g,
    (_, braced: string | undefined, bare: string | undefined) =>
      environment(braced ?? bare ?? "") ?? "",
  );
  if (!expanded.startsWith("~")) {
    return expanded;
  }
  const home = environment("HOME");
  if (!home) {
    throw new ConfigError(`the path ${path} needs a home directory, but $HOME is not set`);
  }
  return `${home}/${expanded.slice(1).replace(/^\/+/, "")}`;
}
