// Decides whether the fabric writes a client's common QoS 0 messages itself. It can as long as the packet depends on nothing but
// the message and the protocol version.

import { noClientLimits } from "./connect-terms.ts";
import type { Device } from "./device.ts";

/** Called once, before the client's first subscription. */
export function enterFastPath({ session, limits }: Device): void {
  const { deps, connection, version } = session;
  const isPlain =
    limits.topicAliases === 0 && limits.maxPacketBytes === noClientLimits.maxPacketBytes;
  if (isPlain && !connection.isClosed) {
    deps.sessions.fabric.mqtt.deliverAs(connection.slot, version);
  }
}

/** From now on, packets for this client may need a subscription identifier or correlation data. */
export function leaveFastPath({ session: { deps, connection } }: Device): void {
  if (!connection.isClosed) {
    deps.sessions.fabric.mqtt.deliverAs(connection.slot, 0);
  }
}
