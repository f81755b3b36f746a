// Defines the interface of a message receiver inside the server.

import type { HoldRole } from "../base/holds.ts";
import type { LoadLabel } from "../base/load-cause.ts";
import type { PassingMessage } from "./message.ts";

export interface Subscriber {
  /**
   * Receives one message, which is valid only until this returns; use keep() to retain it. Messages
   * published from here are routed after this call, never during it. It must not throw for any
   * client input.
   */
  deliver(message: PassingMessage): void;
  /**
   * Implemented only by subscribers that store messages. Returns the trace event for a message on
   * this subject.
   */
  trace?(subject: string): KeptTrace;
  /** What its time is charged to. Without it, a delivery is part of the sender's work. */
  readonly loadLabel?: LoadLabel | undefined;
  /** The subscriber's part in holding the messages of the stream with this key. */
  readonly holding?: { readonly role: HoldRole; readonly key: number };
}

/** The trace event for a message that reaches a stream. */
export interface KeptTrace {
  readonly stream: string;
  /** The subject under which the message is stored. */
  readonly subject: string;
  /** No consumer has interest, so the message gets a sequence number but is not stored. */
  readonly hasNoInterest: boolean;
}

/** The work that a subscriber has accepted but not finished. */
export interface Backlog {
  /** While this is true, the subscriber's publishers should wait. */
  readonly isHigh: boolean;
}
