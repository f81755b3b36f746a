// What a member wants to have done, in this order. Nothing else leaves it.

import type { Entry, SnapshotPoint } from "./entry.ts";
import type { Changes } from "./member-store.ts";
import type { MemberId } from "./members.ts";
import type { Message } from "./message.ts";

export type Action =
  /** To be written and synced; `stored` is called then. */
  | { readonly kind: "store"; readonly changes: Changes }
  /** Leaves when all changes up to `after` are durable; 0 is at once. */
  | {
      readonly kind: "send";
      readonly to: MemberId;
      readonly message: Message;
      readonly after: number;
    }
  /** Its proposals of this term that are not committed by now may be, or may not. */
  | { readonly kind: "stopLeading"; readonly term: number }
  /** Committed, and durable here: to be applied, all of them, in order. */
  | { readonly kind: "apply"; readonly entries: readonly Entry[] }
  /** All that was committed before is applied by now: it may be asked, and may propose. */
  | { readonly kind: "lead"; readonly term: number }
  /** Reads may be answered from what is applied by now. */
  | { readonly kind: "read"; readonly tickets: readonly number[] }
  /** The log begins behind what is here: `copied` is called with the state at this marker or a later one. */
  | { readonly kind: "copy"; readonly from: MemberId; readonly marker: SnapshotPoint }
  /** Something happened that must never happen. The member takes no part any more. */
  | { readonly kind: "halt"; readonly reason: string };
