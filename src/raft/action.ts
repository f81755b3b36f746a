// Defines the actions that a Raft node asks its caller to perform, in order. They are the node's only output.

import type { Entry, SnapshotPoint } from "./entry.ts";
import type { Changes } from "./member-store.ts";
import type { MemberId } from "./members.ts";
import type { Message } from "./message.ts";

export type Action =
  /** Write and sync these changes, then call `stored`. */
  | { readonly kind: "store"; readonly changes: Changes }
  /** Send the message once all changes up to `after` are durable; 0 means immediately. */
  | {
      readonly kind: "send";
      readonly to: MemberId;
      readonly message: Message;
      readonly after: number;
    }
  /** The node is no longer the leader. Its uncommitted proposals of this term may or may not be committed later. */
  | { readonly kind: "stopLeading"; readonly term: number }
  /** Apply all of these entries in order. They are committed and locally durable. */
  | { readonly kind: "apply"; readonly entries: readonly Entry[] }
  /** The node is the leader and has applied all entries of earlier terms, so it can serve reads and accept proposals. */
  | { readonly kind: "lead"; readonly term: number }
  /** The reads with these tickets may be served from the applied state. */
  | { readonly kind: "read"; readonly tickets: readonly number[] }
  /** Fetch a snapshot at this point or a later one, because the log no longer has the missing entries. Then call `copied`. */
  | { readonly kind: "copy"; readonly from: MemberId; readonly marker: SnapshotPoint }
  /** An invariant was violated or storage failed. The node no longer takes part in the group. */
  | { readonly kind: "halt"; readonly reason: string };
