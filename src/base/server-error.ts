// Defines the base class of errors caused by the environment (disk, network, configuration) rather
// than by bugs. Each module handles them in one place.

export class ServerError extends Error {
  readonly code: string;
  constructor(code: string, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.code = code;
  }
}

/** A socket or listener failed. `code` is the system error code, such as EADDRINUSE. */
export class NetworkError extends ServerError {}

/** A file operation failed. `code` is the system error code, such as ENOENT. */
export class DiskError extends ServerError {}

/**
 * Runs `work` and returns the ServerError it throws, or null on success. Any other exception is a
 * bug and propagates.
 */
export function failureOf(work: () => void): ServerError | null {
  try {
    work();
    return null;
  } catch (failure) {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    return failure;
  }
}

/** Returns the message of any thrown value. */
export function messageOf(failure: unknown): string {
  return failure instanceof Error ? failure.message : String(failure);
}

/** Returns the message of a ServerError. Any other value is a bug, and is thrown again. */
export function messageOrRethrow(failure: unknown): string {
  if (failure instanceof ServerError) {
    return failure.message;
  }
  throw failure;
}
