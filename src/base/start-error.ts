// Defines the error that callers must expect when they start or reload a server.

import { ServerError } from "./server-error.ts";

/** The server cannot start, or cannot apply a configuration. */
export class StartError extends ServerError {}

const adviceOn: Readonly<Record<string, string>> = {
  EADDRINUSE: "the port is in use by another process: stop that process, or choose another port",
  EADDRNOTAVAIL: "the address is not assigned to this machine",
  EACCES: "ports below 1024 require elevated privileges",
};

/** Builds the error for an address that cannot be bound, with advice for common causes. */
export function listenError(message: string, cause: unknown): StartError {
  const advice = cause instanceof ServerError ? adviceOn[cause.code] : undefined;
  return new StartError("listen", advice ? `${message} (${advice})` : message, cause);
}

/**
 * Adds the remedy to an error about a file that the user may not access. It examines the message,
 * because the errors of configuration files, keys and imports keep only the text of their cause.
 */
export function withAccessAdvice(message: string, userId = 0): string {
  const isOfFile = message.includes(": permission denied") && !message.includes(" tcp ");
  return isOfFile && userId !== 0
    ? `${message} (running as user ${userId}: give that user access, for example with "chown -R ${userId}" on the volume or file; in a container, you can instead use the image's root variant, whose tag ends in -root)`
    : message;
}
