// Marks an acknowledgement that a server sends again after a stream's leader has failed. It carries
// its age, so that it does not apply to a consumer that was reset or created after the client had
// sent it.

import { utf8Bytes } from "../../../base/text.ts";
import type { KeptMessage, PassingMessage } from "../../../broker/message.ts";
import { headerValue } from "../../../protocol/headers.ts";
import { ackTransitMillis } from "../timing.ts";

const ageHeader = "Midge-Ack-Age";
/** `+OK` means the same as `+ACK`, but is not applied in ranges, which would skip the header. */
const ok: Uint8Array = utf8Bytes("+OK");

/** `ack` is a `+TERM`, a `+ACK` or empty. */
export function repeatedAck<Ack extends Pick<KeptMessage, "body">>(
  ack: Ack,
  ageMillis: number,
): Ack & Pick<KeptMessage, "headers"> {
  return {
    ...ack,
    headers: utf8Bytes(`NATS/1.0\r\n${ageHeader}: ${Math.ceil(ageMillis)}\r\n\r\n`),
    body: ack.body.length === "+TERM".length ? ack.body : ok,
  };
}

export function isRepeated(ack: PassingMessage): boolean {
  return ack.headerLength > 0 && headerValue(ack.headers, ageHeader) !== null;
}

/**
 * Whether the acknowledgement is a repeated one that its client may have sent more than `millis`
 * ago.
 */
export function isRepeatedFromBefore(ack: PassingMessage, millis: number): boolean {
  const age = headerValue(ack.headers, ageHeader);
  return age !== null && Number(age) + ackTransitMillis >= millis;
}
