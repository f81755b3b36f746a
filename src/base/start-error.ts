// The one error that callers of the server must expect.

import { ServerError } from "./server-error.ts";

/** The server cannot start, or cannot take over a configuration. */
export class StartError extends ServerError {}

const adviceOn: Readonly<Record<string, string>> = {
  EADDRINUSE: "the port is in use by another process: stop that process, or choose another port",
  EADDRNOTAVAIL: "the address is not assigned to this machine",
  EACCES: "ports below 1024 require elevated privileges",
};

/** An address that cannot be had. */
export function listenError(message: string, cause: unknown): StartError {
  const advice = cause instanceof ServerError ? adviceOn[cause.code] : undefined;
  return new StartError("listen", advice ? `${message} (${advice})` : message, cause);
}
