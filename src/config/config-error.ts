// Defines the error thrown for an invalid configuration. Its message is written for the operator.

import { ServerError } from "../base/server-error.ts";
import { shortenedLines } from "../base/shortened-lines.ts";

export class ConfigError extends ServerError {
  constructor(message: string, options?: { readonly cause: unknown }) {
    super("CONFIG", shortenedLines(message), options?.cause);
  }
}
