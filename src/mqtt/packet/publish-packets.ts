// Finds the first publish or acknowledgement in the input of a closed MQTT connection.

import type { PublishDetector } from "../../broker/connection/publish-detector.ts";
import { FrameSplitter } from "../../broker/rate/frame-splitter.ts";
import type { Framing } from "../../broker/rate/framing.ts";

/**
 * The input must begin with a packet. Acknowledgements count only for a persistent session, which
 * would deliver the messages again. A clean session loses nothing if they are ignored.
 */
export function detectPublishPackets(framing: Framing, isPersistent: boolean): PublishDetector {
  const splitter = new FrameSplitter(framing);
  let isFound = false;
  return (chunk) => {
    splitter.split(chunk, (kind) => {
      isFound ||= kind === "response" ? isPersistent : kind !== "ping" && kind !== "command";
    });
    return isFound;
  };
}
