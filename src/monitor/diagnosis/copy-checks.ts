// Checks whether a mirror or source keeps its origin from removing messages. It runs on the
// origin's leader, because the copy may be in another domain, unreachable or deleted.

import { plural } from "../../base/plural.ts";
import { bigNanosPerMilli, millisPerSecond, nanosPerSecond } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import {
  type ApiConsumer,
  type ApiStream,
  storedMillisFrom,
} from "../../jetstream/public/status.ts";
import type { ConsumerSample } from "./consumer-checks.ts";
import type { Finding } from "./diagnostic.ts";

/** A healthy copy acknowledges every second, and reconnects within this time. */
const maxUnacknowledgedMillis = 60_000;

/** Returns null unless the consumer feeds a stalled copy of a work queue or interest stream. */
export function stalledCopy(
  { access: { account, name, config, store } }: ApiStream,
  consumer: ApiConsumer,
  { pending, ackPending, lastAckMillis }: ConsumerSample,
  wallMillis: number,
): Finding | null {
  const waiting = pending + ackPending;
  const isRetained = config.retention !== "limits" && consumer.config.ackPolicy === "flow_control";
  const progressMillis = Math.max(lastAckMillis, Number(consumer.createdNanos / bigNanosPerMilli));
  if (!isRetained || waiting === 0 || wallMillis - progressMillis <= maxUnacknowledgedMillis) {
    return null;
  }
  // A copy that cannot store messages resets its consumer at each attempt, and with it the times of
  // activity. Only the age of a message shows how long it has waited.
  const state = consumer.backup(Number.MAX_SAFE_INTEGER, 1);
  const storedMillis = storedMillisFrom(store, state.pending[0]?.sequence ?? state.floorStream + 1);
  const waitedMillis = wallMillis - Math.max(storedMillis ?? wallMillis, progressMillis);
  if (waitedMillis <= maxUnacknowledgedMillis) {
    return null;
  }
  const asset = [account, name, consumer.name];
  const duration = goDuration(Math.round(waitedMillis / millisPerSecond) * nanosPerSecond);
  return {
    check: "consumer_stalled",
    severity: "error",
    subject: `consumer '${asset.join(" > ")}'`,
    problem: `${copyName(consumer)} has acknowledged nothing for ${duration}, so the stream keeps ${plural(waiting, "message", "messages")} for it`,
    advice:
      "make sure that the copy is connected, has space and is not paused; if it is no longer needed, delete it, and this consumer if that remains",
    asset,
  };
}

/** A stalled copy replaces the findings that give the same cause with advice for clients. */
export function withStalledCopy(
  findings: Iterable<Finding>,
  stalled: Finding | null,
): Iterable<Finding> {
  const isOther = ({ check }: Finding): boolean =>
    check !== "consumer_stalled" && check !== "consumer_idle";
  return stalled === null ? findings : [stalled, ...[...findings].filter(isOther)];
}

/** Midge and nats-server name the copy in the metadata of a consumer that they create. */
function copyName({ config: { metadata } }: ApiConsumer): string {
  for (const [label, kind] of [
    ["mirror", "mirror"],
    ["src", "sourcing stream"],
  ]) {
    const [account, stream, domain] = ["acc", "stream", "domain"].map(
      (field) => metadata?.[`_nats.${label}.${field}`],
    );
    if (account && stream) {
      return `the ${kind} '${account} > ${stream}'${domain ? ` in domain ${domain}` : ""}`;
    }
  }
  return "its mirror or source";
}
