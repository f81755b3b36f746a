// Defines the result of rendering a monitoring endpoint: an object or an error.

import type { Result } from "../../base/result.ts";

/** The refusal is the error message for the requester. */
export type PageResult = Result<object, string>;
