// Defines Midge's version, the protocol version, and the nats-server version that Midge is
// compatible with.

import { version } from "../../package.json";

/**
 * The version reported to clients and tools: the nats-server release whose features Midge
 * advertises.
 */
export const serverVersion = "2.15.0";
/** Midge's own version. It is defined only in package.json. */
export const productVersion: string = version;
export const protocolVersion = 1;

interface Build {
  readonly commit?: string;
}

/** Midge's version with the commit, if that is known: 1.1.0+635b3c41. */
export function buildVersion({ commit }: Build): string {
  return commit ? `${productVersion}+${commit}` : productVersion;
}

/**
 * Reported where nats-server reports its commit, so that operators can recognize a Midge server.
 */
export function gitCommit(build: Build): string {
  return `midge-${buildVersion(build)}`;
}
