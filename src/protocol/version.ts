// Defines Midge's version, the protocol version, and the nats-server version that Midge is compatible with.

import { version } from "../../package.json";

/** The version reported to clients and tools: the nats-server release whose features Midge advertises. */
export const serverVersion = "2.15.0";
/** Midge's own version. It is defined only in package.json. */
export const productVersion: string = version;
export const protocolVersion = 1;
/** Reported where nats-server reports its commit, so that operators can recognize a Midge server. */
export const gitCommit: string = `midge-${productVersion}`;
/** Reported where nats-server reports its Go version. */
export const runtime = "bun1.4.5";
/** Printed by --version after the program name. */
export const product: string = `v${serverVersion} (midge ${productVersion})`;
