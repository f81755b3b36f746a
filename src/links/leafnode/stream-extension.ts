// Whether a leaf node's streams belong to the JetStream of its hub: then the hub's servers decide about them, and clients of both
// sides see all. The leaf node judges that, since it knows both sides, and says it in CONNECT.

import type { LinkInfo } from "../link-info.ts";

/** "unknown": the hub has not spoken yet. "coming": it has yet to find out who decides there. */
export type Extension = "unknown" | "coming" | "extended" | "apart";

export interface OwnStreams {
  /** Its configuration links the system account, and has nothing against it. */
  readonly mayExtend: boolean;
  readonly domain: string;
  /** The group of servers that decides about them; "" is none yet. */
  readonly group: string;
}

/**
 * Two groups are never merged: who has one extends only that. `leadsToSystem`: the link is that of the system account, or goes to
 * the same hub.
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
