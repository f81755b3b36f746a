// Defines the error thrown for an invalid configuration. Its message is written for the operator.

import { ServerError } from "../base/server-error.ts";

export class ConfigError extends ServerError {
  constructor(message: string, options?: { readonly cause: unknown }) {
    super("CONFIG", message, options?.cause);
  }
}
