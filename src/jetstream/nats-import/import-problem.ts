// Defines how the import of a nats-server store reports what it cannot read.

import { ServerError } from "../../base/server-error.ts";
import { FieldReader } from "../backup/field-reader.ts";

export interface ImportProblem {
  /**
   * An error means that stored data would be missing after the import. A warning means that nothing
   * is known to be missing.
   */
  readonly severity: "error" | "warning";
  /** The stream, consumer or file that the problem concerns. */
  readonly subject: string;
  readonly text: string;
}

/** Reports a problem of one subject. */
export type Report = (severity: ImportProblem["severity"], text: string) => void;

/** A file of nats-server is damaged, or has a format that this server does not know. */
export class UnreadableFileError extends ServerError {
  constructor(message: string) {
    super("import", message);
  }
}

/** The reader throws UnreadableFileError. `name` identifies the bytes in its message. */
export function fieldsOf(bytes: Uint8Array, name: string): FieldReader {
  return new FieldReader(bytes, () => new UnreadableFileError(`${name} is malformed`));
}
