// Defines the terms that the fabric and JetStream share for holding a stream's messages while it has no leader.

/** The part that a plain internal subscription plays. */
export const holdRole = {
  /** It belongs to the stream with its key. It skips the messages that a gate has taken, and receives them when they are released. */
  stream: 1,
  /**
   * It takes the messages for the stream with its key, which all other subscribers still receive. With the source `route`, it takes
   * only those from this server's clients and leaf nodes, and from the server itself.
   */
  gate: 2,
  /** It receives such messages only if they were sent to a route or gateway, and does not count as a receiver. */
  observer: 3,
} as const;
export type HoldRole = (typeof holdRole)[keyof typeof holdRole];

/** Keys are whole numbers from 1 to this, so that they have at most nine digits. */
export const maxHoldKey = 999_999_999;

/** The traffic log keeps between one and two times this many bytes of the latest messages. */
export const maxTrafficLogBytes: number = 1024 * 1024;

/** A request or acknowledgement that was forwarded to another server, or a response from one. Strings are byte text. */
export interface LoggedMessage {
  readonly position: number;
  /** The monotonic time of the last input before the message. */
  readonly millis: number;
  readonly isResponse: boolean;
  readonly subject: string;
  readonly reply: string;
  /** Empty except for an acknowledgement. */
  readonly body: string;
}
