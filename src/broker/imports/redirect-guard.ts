// Declares the check of a message that a service import, or the mapping of a link's message, gives
// another subject.

import type { Destination } from "../../accounts/destinations.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

export interface Redirect {
  readonly origin: SlotIndex;
  /** Where the message was before its first redirect on this server. */
  readonly from: Destination;
  readonly to: Destination;
  readonly reply: string;
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
}

export interface RedirectGuard {
  /** Whether `permits` must be called. This runs for every redirected message. */
  applies(origin: SlotIndex, target: string, headers: Uint8Array): boolean;
  permits(redirect: Redirect): boolean;
}
