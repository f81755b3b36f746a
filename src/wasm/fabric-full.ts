// Defines the error that the fabric throws when it runs out of memory or slots.

import { ServerError } from "../base/server-error.ts";

/** The fabric's memory has no space for more connections or more bytes. */
export class FabricFull extends ServerError {}
