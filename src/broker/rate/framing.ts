// Declares how the input of a rate-limited client is split into frames: the operations of the NATS
// protocol, or MQTT packets.

/**
 * | Kind | Frames | Counted | Waits for earlier messages | |---|---|---|---| | `message` | a
 * publish | yes | yes | | `request` | a publish with a reply subject | yes | yes, but a stream
 * publish can be rejected | | `upload` | a chunk or the metadata of an object | yes | the same | |
 * `purge` | a request to purge an object store | yes | yes | | `control` | an acknowledgement or
 * flow control reply | beyond the client's credit | no | | `countedControl` | the same in a form
 * that could carry a message | yes | no | | `pull`, `countedPull` | a pull request, in the same two
 * forms | the same | only while the backlog is long | | `response` | PONG; MQTT's acknowledgements
 * | no | no | | `command` | subscribing and unsubscribing | no | briefly | | `ping` | PING and
 * PINGREQ, which clients also use to flush | no | briefly | | `barrier` | anything else; no later
 * frame overtakes it | no | yes | | `invalid` | input after which no frame can be found | no | yes
 * |
 */
export type FrameKind =
  | "message"
  | "request"
  | "upload"
  | "purge"
  | "control"
  | "countedControl"
  | "pull"
  | "countedPull"
  | "response"
  | "command"
  | "ping"
  | "barrier"
  | "invalid";

export function isForConsumer(kind: FrameKind): boolean {
  return (
    kind === "control" || kind === "countedControl" || kind === "pull" || kind === "countedPull"
  );
}

export interface Framing {
  /**
   * Reads the frame at `start`, and returns whether it is complete. An incomplete frame that
   * exceeds the protocol's limits is reported as a complete, invalid one. The result for any other
   * complete frame depends only on its bytes.
   */
  read(bytes: Uint8Array, start: number): boolean;
  /** The length of that frame, or 0 if it is not known yet. */
  readonly length: number;
  readonly kind: FrameKind;
  /** The bytes that count against a limit, or -1 if the frame is not a publish. */
  readonly size: number;
  /**
   * Pings and commands keep their place for this long, so that a flush still paces a client with a
   * short backlog.
   */
  readonly commandWaitMillis: number;
  /**
   * What keeps the client from reconnecting while its pings are not read, and how often to send it.
   */
  readonly heartbeat: { readonly bytes: Uint8Array; readonly intervalMillis: number } | null;
}
