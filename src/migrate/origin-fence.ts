// Closes and reopens a stream at the origin. Closing replaces the stream's subjects, because
// sealing cannot be undone.

import { apiErrorCode } from "../client/api-request.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { headerBlock } from "../protocol/headers.ts";
import { movingConsumers, pauseConsumers, pausesOf, resumeConsumers } from "./consumer-move.ts";
import type { Sides } from "./copy-check.ts";
import { migrationError, type Side } from "./side.ts";
import { sourceKey, sourceStatuses } from "./source-move.ts";
import {
  type ClosedMarker,
  closedConfig,
  closedMarkerOf,
  closedSubject,
  isMirror,
  originalConfig,
  sourcesOf,
} from "./stream-configs.ts";

const maxFlushMillis = 15_000;
/**
 * A replicated stream of nats-server that is full or has counters may reject a message without
 * naming a sequence.
 */
const earlyRejections: ReadonlySet<number | null> = new Set([
  apiErrorCode.incrementMissing,
  apiErrorCode.storeFailed,
]);

type Decision = Pick<ClosedMarker, "movedTo" | "last">;

export const undecided: Decision = { movedTo: "", last: 0 };

/**
 * When this resolves, the stream has stored every message that it will ever acknowledge. It keeps
 * reading its local sources and the external ones with a key in `harmlessSources`, because
 * nats-server forgets its position in a source that is removed.
 */
export async function closeOrigin(
  { origin, target }: Sides,
  name: string,
  harmlessSources: ReadonlySet<string>,
): Promise<void> {
  const consumers = await movingConsumers(origin, name);
  const stream = await origin.stream(name);
  const { config } = stream;
  if (closedMarkerOf(config) === null) {
    const stays = (source: JsonObject): boolean =>
      !source["external"] || harmlessSources.has(sourceKey(origin, source));
    const marker = {
      ...undecided,
      target: target.address,
      pauses: pausesOf(consumers),
      removedSources: sourceStatuses(stream).filter((status) => !stays(status)),
      sourcedUpTo: stream.last,
    };
    await writeMarker(origin, config, marker, sourcesOf(config).filter(stays));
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
  await writeMarker(origin, config, { ...marker, ...decision }, sourcesOf(config));
}

/**
 * A stream that has moved would otherwise keep growing at the origin. `config` is its closed
 * configuration.
 */
export async function detachExternalSources(origin: Side, config: JsonObject): Promise<void> {
  const marker = closedMarkerOf(config);
  const local = sourcesOf(config).filter((source) => !source["external"]);
  if (marker !== null && local.length < sourcesOf(config).length) {
    await writeMarker(origin, config, marker, local);
  }
}

/** Whether an update has restored the subjects of a stream that still has its marker. */
export function isReopened(config: JsonObject): boolean {
  return (
    closedMarkerOf(config) !== null &&
    !isMirror(config) &&
    String(config["subjects"]) !== closedSubject(config)
  );
}

/**
 * Returns false for a mirror that stays closed because of `defersMirror`. An update copies a
 * mirror's `mirror_direct` from its origin's `allow_direct`, so all streams, including other
 * mirrors, must have that setting back before a mirror opens.
 */
export async function reopenOrigin(
  origin: Side,
  name: string,
  defersMirror: boolean,
): Promise<boolean> {
  const { config } = await origin.stream(name);
  const marker = closedMarkerOf(config);
  if (marker !== null && defersMirror && isMirror(config)) {
    await writeMarker(origin, config, { ...marker, ...undecided }, []);
    return false;
  }
  await resumeConsumers(origin, name, marker?.pauses ?? {});
  if (marker !== null) {
    await origin.update(originalConfig(config));
  }
  return true;
}

/** Before 2.11, nats-server requires the source of `republish` to overlap the stream's subjects. */
function writeMarker(
  origin: Side,
  config: JsonObject,
  marker: Omit<ClosedMarker, "settings">,
  sources: readonly JsonObject[],
): Promise<void> {
  return origin.update(
    closedConfig(originalConfig(config), marker, sources, !origin.isAtLeast(11)),
  );
}

/**
 * Publishes may still be queued or replicating after the update. A message with an impossible
 * expectation queues after them, and its rejection names the last sequence that the leader has
 * assigned.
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
      // No message has the sequence 0, and deleting it fails only after the earlier entries are
      // applied.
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
