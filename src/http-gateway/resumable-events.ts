// Sends the messages of a stream as events that any server can resume. An event's ID is the
// message's sequence and the stream's creation time, which reveals a stream that was deleted and
// created again.

import { parseGoTime } from "../formats/go-time.ts";
import { lastSequenceOf } from "./account-streams.ts";
import type { Call } from "./call.ts";
import { callApi, fieldsAt } from "./jetstream-api.ts";
import type { Delivery } from "./puller.ts";
import type { Reply } from "./route.ts";
import { type Selection, StreamReader } from "./stream-reader.ts";
import { eventReply, eventText } from "./streamed-replies.ts";

/** A stream with more interior deletions is not asked to list them. */
const maxListedDeletions = 10_000;

export interface Feed extends Pick<Selection, "stream" | "filters"> {
  /** Applies if the request has no Last-Event-ID. */
  readonly start: Selection["start"] | "new";
  readonly event: string;
  /** The caller continues from an earlier state, which a removed message may have changed. */
  readonly reportsGap?: boolean;
  /** IDs advance past messages that the filters exclude, so that their removal is not a gap. */
  readonly skipsExcluded?: boolean;
  /** Returns null to omit the message. */
  dataOf(delivery: Delivery): object | null;
}

export async function resumableEvents(call: Call, feed: Feed): Promise<Reply> {
  const { stream, filters, event, dataOf } = feed;
  const { created, start, isReset, lastSequence } = await positionOf(call, feed);
  // The consumer's pending count cannot replace this request, because its replica may lag.
  const lastSelected = feed.skipsExcluded
    ? await lastSequenceOf(call, stream, filters)
    : lastSequence;
  const idAfter = (sequence: number): string =>
    `${sequence < lastSelected ? sequence : Math.max(sequence, lastSequence)}-${created}`;
  let { permissions } = call.connection;
  let position = start;
  let reader = await StreamReader.follow(call, { stream, filters, start });
  const firstSequence = typeof start === "number" ? start : 0;
  // With this ID, a caller that reconnects before the first message misses nothing.
  const startId = firstSequence > 0 ? idAfter(firstSequence - 1) : "";
  const isResumed = feed.reportsGap === true && !isReset && firstSequence > 1;
  const hasGap = isResumed && (await mayHaveGap(call, stream, firstSequence, reader.pending));
  const first = eventText(isReset ? "reset" : "ready", hasGap ? { gap: true } : {}, startId);
  return eventReply(call, first, async () => {
    // The server rejects the pulls of a consumer whose filter exceeds a reduced grant.
    const deliveries = await reader.next().catch((failure: unknown) => {
      if (call.connection.permissions === permissions) {
        throw failure;
      }
      return [];
    });
    if (call.connection.permissions !== permissions) {
      // A consumer keeps the filter that was allowed when it was created, so it is replaced.
      permissions = call.connection.permissions;
      reader[Symbol.dispose]();
      reader = await StreamReader.follow(call, { stream, filters, start: position });
      return "";
    }
    let text = "";
    for (const delivery of deliveries) {
      // A consumer on a replica that is catching up can start before the requested sequence.
      if (typeof position !== "number" || delivery.sequence >= position) {
        const data = dataOf(delivery);
        position = delivery.sequence + 1;
        text += data === null ? "" : eventText(event, data, idAfter(delivery.sequence));
      }
    }
    return text;
  });
}

/**
 * Whether a message from the sequence `first` on may have been removed. A stream does not record
 * whether that was an overwritten value or a deletion marker. `pending` messages are known to
 * exist.
 */
async function mayHaveGap(
  call: Call,
  stream: string,
  first: number,
  pending: number,
): Promise<boolean> {
  const operation = `STREAM.INFO.${stream}`;
  let state = fieldsAt(await callApi(call, operation), "state");
  if (first + pending > state.number("last_seq", 0)) {
    return false;
  }
  const deletions = state.number("num_deleted", 0);
  if (deletions > 0 && deletions <= maxListedDeletions) {
    state = fieldsAt(await callApi(call, operation, { deleted_details: true }), "state");
  }
  const deleted = state.array("deleted");
  return (
    state.number("first_seq", 0) > first ||
    state.number("num_deleted", 0) > deleted.length ||
    deleted.some((sequence) => Number(sequence) >= first)
  );
}

async function positionOf(
  call: Call,
  { stream, start }: Feed,
): Promise<{ created: string; start: Selection["start"]; isReset: boolean; lastSequence: number }> {
  const info = await callApi(call, `STREAM.INFO.${stream}`);
  const created = String(parseGoTime(info.string("created", "")) ?? 0);
  const lastSequence = fieldsAt(info, "state").number("last_seq", 0);
  const [seen = "", seenCreated = created] = call.text("Last-Event-ID").split("-");
  if (seen === "") {
    return {
      created,
      start: start === "new" ? lastSequence + 1 : start,
      isReset: false,
      lastSequence,
    };
  }
  // An unreplicated stream that ends before the event has lost messages. The info of a replicated
  // one may just be stale.
  const isRewound =
    Number(seen) > lastSequence && fieldsAt(info, "config").number("num_replicas", 1) === 1;
  const isReset = seenCreated !== created || isRewound;
  return { created, start: isReset ? 1 : Number(seen) + 1, isReset, lastSequence };
}
