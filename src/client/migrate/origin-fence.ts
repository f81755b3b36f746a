// Closes and reopens a stream at the origin. Closing replaces the stream's subjects, because sealing cannot be undone.

import type { JsonObject } from "../../formats/json-fields.ts";
import { headerBlock } from "../../protocol/headers.ts";
import { apiErrorCode } from "../api-request.ts";
import { movingConsumers, pauseConsumers, pausesOf, resumeConsumers } from "./consumer-move.ts";
import { migrationError, type Side } from "./side.ts";
import {
  type ClosedMarker,
  closedConfig,
  closedMarkerOf,
  closedSubject,
  isMirror,
  originalConfig,
} from "./stream-configs.ts";

const maxFlushMillis = 15_000;
/** A replicated stream of nats-server that is full or has counters may reject a message without naming a sequence. */
const earlyRejections: ReadonlySet<number | null> = new Set([
  apiErrorCode.incrementMissing,
  apiErrorCode.storeFailed,
]);

type Decision = Pick<ClosedMarker, "movedTo" | "last">;

export const undecided: Decision = { movedTo: "", last: 0 };

/** When this resolves, the stream has stored every message that it will ever acknowledge. */
export async function closeOrigin(origin: Side, name: string): Promise<void> {
  const consumers = await movingConsumers(origin, name);
  const { config } = await origin.stream(name);
  if (closedMarkerOf(config) === null) {
    await writeMarker(origin, config, pausesOf(consumers), undecided);
  }
  await pauseConsumers(origin, name, consumers);
  if (!(isMirror(config) || config["sealed"] || config["no_ack"])) {
    await flush(origin, name, config);
  }
}

/** Records which copy may open, or with `undecided` that none may. */
export async function markMoved(origin: Side, name: string, decision: Decision): Promise<void> {
  const { config } = await origin.stream(name);
  const marker = closedMarkerOf(config);
  if (marker === null || (decision.movedTo !== "" && isReopened(config))) {
    throw migrationError(
      "another client has updated the stream at the origin, which opened it again",
    );
  }
  await writeMarker(origin, config, marker.pauses, decision);
}

/** Whether an update has restored the subjects of a stream that still has its marker. */
export function isReopened(config: JsonObject): boolean {
  return (
    closedMarkerOf(config) !== null &&
    !isMirror(config) &&
    String(config["subjects"]) !== closedSubject(config)
  );
}

export async function reopenOrigin(origin: Side, name: string): Promise<void> {
  const { config } = await origin.stream(name);
  const marker = closedMarkerOf(config);
  await resumeConsumers(origin, name, marker?.pauses ?? {});
  if (marker !== null) {
    await origin.update(originalConfig(config));
  }
}

/** Before 2.11, nats-server requires the source of `republish` to overlap the stream's subjects. */
function writeMarker(
  origin: Side,
  config: JsonObject,
  pauses: JsonObject,
  decision: Decision,
): Promise<void> {
  return origin.update(
    closedConfig(originalConfig(config), { pauses, ...decision }, !origin.isAtLeast(11)),
  );
}

/**
 * Publishes may still be queued or replicating after the update. A message with an impossible expectation queues after them, and
 * its rejection names the last sequence that the leader has assigned.
 */
async function flush(origin: Side, name: string, config: JsonObject): Promise<void> {
  const subject = closedSubject(config);
  const headers = headerBlock([["Nats-Expected-Last-Sequence", String(Number.MAX_SAFE_INTEGER)]]);
  let response = "";
  const isFlushed = await origin.waitFor(maxFlushMillis, async () => {
    const reply = await origin.send({
      subject,
      headers,
      payload: new Uint8Array(0),
      timeoutMillis: 2000,
    });
    response = reply.ok ? "the reply is not from the stream" : reply.refusal.description;
    if (!reply.ok && earlyRejections.has(reply.refusal.code) && !config["deny_delete"]) {
      // No message has the sequence 0, and deleting it fails only after the earlier entries are applied.
      const deleted = await origin.attempt(`STREAM.MSG.DELETE.${name}`, {
        seq: 0,
        no_erase: true,
      });
      return (
        !deleted.ok &&
        deleted.refusal.code !== null &&
        deleted.refusal.code !== apiErrorCode.unavailable
      );
    }
    const isRejected = !reply.ok && reply.refusal.code === apiErrorCode.wrongLastSequence;
    return isRejected && (await origin.stream(name)).last >= Number(response.split(" ").at(-1));
  });
  if (!isFlushed) {
    throw migrationError(
      `cannot confirm that the origin has stopped storing messages: ${response}`,
    );
  }
}
