// Defines the notices with which a stream's leader in a leaf cluster has its hub hold the stream's messages.
//
//   leaf cluster                            hub
//   wants to hand over      -- leaving -->  all its servers hold the stream's messages
//                          <-- holding --   after all earlier messages
//   the next leader serves  -- leading -->  all its servers release them
//                           -- serving -->  they will hold them if this link closes
//   no longer leads         -- stopped -->  they will not
//
// When the link moves to another server of the hub, any leaf node sends `leaving` on the old link and `leading` on the new one.

import { type Codec, flag, number, text, variants } from "../../codec.ts";
import { type HeldStream, heldStreamCodec } from "../held-stream.ts";

/** Streams and their ids have the account names of the leaf cluster. */
export type LinkNotice =
  | { readonly kind: "leaving"; readonly stream: HeldStream; readonly round: number }
  /** Without `isHeld`, the hub cannot hold the messages. */
  | { readonly kind: "holding"; readonly round: number; readonly isHeld: boolean }
  | { readonly kind: "leading"; readonly id: string }
  | { readonly kind: "serving"; readonly stream: HeldStream }
  | { readonly kind: "stopped"; readonly id: string };

export const linkNoticeCodec: Codec<LinkNotice> = variants<LinkNotice>({
  leaving: [0, { stream: heldStreamCodec, round: number }],
  holding: [1, { round: number, isHeld: flag }],
  leading: [2, { id: text() }],
  serving: [3, { stream: heldStreamCodec }],
  stopped: [4, { id: text() }],
});

/** Either end of a leaf node link. */
export interface NoticeLink {
  readonly account: { readonly name: string } | null;
  readonly remoteCluster: string;
  /** The peer is this server's hub. */
  readonly isSpoke: boolean;
  /** The server at one end has announced that it stops. */
  readonly isMoving: boolean;
  readonly isIsolated: boolean;
  /** The link is new, and the peer does not have all the subscription interest yet. */
  readonly isSendingInterest: boolean;
  /** Both ends share one JetStream, and understand the keys of a moving stream. */
  readonly takesMoves: boolean;
  /** Whether the link's permissions let every subject of the pattern go to the peer. */
  maySendAll(pattern: string): boolean;
  /** Returns false if the peer does not understand notices, or if this one is too long. */
  sendNotice(notice: Uint8Array): boolean;
}
