// Expands environment variables and a leading ~ in the credentials path of a leaf node remote.

import { ConfigError } from "../config-error.ts";
import type { LeafnodeRemote } from "../options/leafnode-options.ts";
import type { Environment } from "../syntax/include.ts";

export function withExpandedPath(remote: LeafnodeRemote, environment: Environment): LeafnodeRemote {
  const { credentialsFile: file } = remote;
  return file === null ? remote : { ...remote, credentialsFile: expandPath(file, environment) };
}

/** Throws ConfigError if the path starts with ~ and $HOME is not set. */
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
