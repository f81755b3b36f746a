// Decides whether a leaf node extends the JetStream of its hub. If it does, the hub's meta group
// manages its streams, and clients on both sides see all streams. The leaf node decides, because it
// knows both sides, and announces the result in CONNECT.

import type { LinkInfo } from "../../protocol/server-info.ts";

/** "unknown": no INFO from the hub yet. "coming": the hub does not know its meta group yet. */
export type Extension = "unknown" | "coming" | "extended" | "apart";

export interface OwnStreams {
  /** The configuration links the system account and does not forbid extension. */
  readonly mayExtend: boolean;
  readonly domain: string;
  /** The ID of the local meta group; "" if there is none yet. */
  readonly group: string;
}

/**
 * A server that already has a meta group extends only that group, until it is dissolved.
 * `leadsToSystem` is true for the system account's link and for other links to the same hub.
 */
export function extensionOf(
  own: OwnStreams,
  hub: LinkInfo | null,
  leadsToSystem: boolean,
): Extension {
  if (!own.mayExtend || (own.group === "" && !leadsToSystem)) {
    return "apart";
  }
  if (hub === null) {
    return "unknown";
  }
  if (!hub.hasReplicas || hub.domain !== own.domain) {
    return "apart";
  }
  if (hub.streamGroup === "") {
    return "coming";
  }
  return own.group === "" || own.group === hub.streamGroup ? "extended" : "apart";
}
