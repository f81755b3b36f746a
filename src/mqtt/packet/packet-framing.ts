// Finds the boundaries and kinds of the packets of a rate-limited or closed client, without
// validating them.

import type { FrameKind, Framing } from "../../broker/rate/framing.ts";
import { packetType, reasonCode } from "./codes.ts";
import { pingResponse } from "./server-packets.ts";

const maxLengthBytes = 4;
/** Some clients wait only ten seconds for PINGRESP, whatever their keepalive. */
const maxHeartbeatMillis = 5000;

const kinds: Readonly<Record<number, FrameKind>> = {
  [packetType.publish]: "message",
  [packetType.puback]: "response",
  [packetType.pubrec]: "response",
  [packetType.pubcomp]: "response",
  [packetType.pingreq]: "ping",
  [packetType.pubrel]: "command",
  [packetType.subscribe]: "command",
  [packetType.unsubscribe]: "command",
};

export class PacketFraming implements Framing {
  length = 0;
  kind: FrameKind = "invalid";
  size = -1;
  /** Half of the shortest keepalive. */
  readonly commandWaitMillis = 500;
  /** A normal DISCONNECT has been read. */
  cancelsWill = false;
  readonly #maxPacketBytes: () => number;
  readonly #silenceMillis: () => number;

  /** `silenceMillis` returns one and a half times the client's keepalive. */
  constructor(maxPacketBytes: () => number, silenceMillis: () => number) {
    this.#maxPacketBytes = maxPacketBytes;
    this.#silenceMillis = silenceMillis;
  }

  get heartbeat(): Framing["heartbeat"] {
    const intervalMillis = Math.min(this.#silenceMillis() / 3, maxHeartbeatMillis);
    return intervalMillis > 0 ? { bytes: pingResponse, intervalMillis } : null;
  }

  read(bytes: Uint8Array, start: number): boolean {
    let at = start + 1;
    let remaining = 0;
    let hasMore = true;
    for (let count = 0; hasMore && count < maxLengthBytes; count++) {
      const byte = bytes[at++];
      if (byte === undefined) {
        this.length = 0;
        return false;
      }
      remaining |= (byte & 0x7f) << (7 * count);
      hasMore = byte >= 0x80;
    }
    const type = (bytes[start] ?? 0) >> 4;
    const isComplete = at + remaining <= bytes.length;
    const isInvalid = hasMore || (!isComplete && remaining > this.#maxPacketBytes());
    this.kind = isInvalid ? "invalid" : (kinds[type] ?? "barrier");
    this.length = at - start + (isInvalid ? 0 : remaining);
    this.size = this.kind === "message" ? remaining : -1;
    this.cancelsWill ||=
      type === packetType.disconnect && (remaining === 0 || bytes[at] === reasonCode.success);
    return isComplete || isInvalid;
  }
}
