// The root of thrown errors: the world failed, and one place per module decides what that means.

export class ServerError extends Error {
  readonly code: string;
  constructor(code: string, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = new.target.name;
    this.code = code;
  }
}

/** A socket or listener failed; code is the system's (EADDRINUSE, ...). */
export class NetworkError extends ServerError {}

/** A file operation failed; code is the system's (ENOENT, ...). */
export class DiskError extends ServerError {}

/** What the world did not let the work do; null when it is done. Whatever else is thrown is a fault of ours and passes. */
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
