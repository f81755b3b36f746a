// Finds the mirrors and sources that a file declares for its streams, and waits until they have
// connected. Only then does an interest stream or a work queue keep its messages for them.

import type { Result } from "../base/result.ts";
import { nanosPerMilli } from "../base/time-units.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";

const firstPollMillis = 10;
const maxPollMillis = 500;
const maxConnectMillis = 15_000;
/** A copy whose origin was missing repeats its request only once a minute. */
const maxReconnectMillis = 70_000;
/** A copy that reports one of these errors may connect at its next attempt. */
const temporaryCodes: readonly number[] = [
  apiErrorCode.noStream,
  apiErrorCode.unavailable,
  apiErrorCode.notLeader,
  apiErrorCode.mirrorSetupFailed,
  apiErrorCode.sourceSetupFailed,
];

export interface StreamObserver {
  /** Returns the whole response to `STREAM.INFO`. */
  describe(stream: string): Promise<Result<JsonObject, ApiFailure>>;
  pause(millis: number): Promise<unknown>;
}

export interface AwaitedCopy {
  readonly origin: string;
  readonly copy: string;
  /** The copy's last contact may have been with a deleted stream of the origin's name. */
  readonly isOlderThanOrigin: boolean;
}

/** Returns the names of the declared copies by the name of their origin. */
export function copiesIn(
  definitions: readonly Definition[],
): ReadonlyMap<string, readonly string[]> {
  const links = definitions.flatMap(({ stream, consumer, given }) => {
    const origins = consumer === null ? localOriginsIn(given).map(({ name }) => String(name)) : [];
    return [...new Set(origins)].map((origin) => ({ origin, stream }));
  });
  const byOrigin = Map.groupBy(links, ({ origin }) => origin);
  return new Map([...byOrigin].map(([origin, all]) => [origin, all.map(({ stream }) => stream)]));
}

/** Suits a configuration and a stream's status. An external origin only shares a stream's name. */
function localOriginsIn({ mirror, sources }: JsonObject): readonly JsonObject[] {
  return [mirror, sources]
    .flat()
    .filter(isJsonObject)
    .filter(({ external }) => !external);
}

export function maxWaitMillisFor({ isOlderThanOrigin }: AwaitedCopy): number {
  return isOlderThanOrigin ? maxReconnectMillis : maxConnectMillis;
}

/** Resolves with null once the copy has its consumer on the origin, or does not name the origin. */
export async function awaitConnection(
  awaited: AwaitedCopy,
  observer: StreamObserver,
): Promise<ApiFailure | null> {
  const { origin, copy, isOlderThanOrigin } = awaited;
  const maxWaitMillis = maxWaitMillisFor(awaited);
  const ofOrigin = (all: JsonObject): readonly Fields[] =>
    localOriginsIn(all).flatMap((one) => (one["name"] === origin ? new Fields(one) : []));
  for (let waitedMillis = 0; ;) {
    const info = await observer.describe(copy);
    if (!info.ok) {
      return info.refusal;
    }
    const configured = ofOrigin(new Fields(info.value).object("config") ?? {});
    const statuses = ofOrigin(info.value);
    const maxIdleMillis = isOlderThanOrigin ? waitedMillis : Number.POSITIVE_INFINITY;
    if (statuses.filter((one) => isConnected(one, maxIdleMillis)).length >= configured.length) {
      return null;
    }
    const failure = statuses.map(errorIn).find((one) => one !== null);
    if (waitedMillis >= maxWaitMillis || (failure && !temporaryCodes.includes(failure.code ?? 0))) {
      return failure ?? { code: null, description: "it has not connected in time" };
    }
    const pollMillis = Math.min(maxPollMillis, Math.max(firstPollMillis, waitedMillis / 2));
    await observer.pause(pollMillis);
    waitedMillis += pollMillis;
  }
}

/** `active` is the time since the origin's last message, or -1 if there was none. */
function isConnected(status: Fields, maxIdleMillis: number): boolean {
  const idleMillis = status.number("active", -1) / nanosPerMilli;
  const code = errorIn(status)?.code ?? null;
  // A copy that cannot store a message has received it from its consumer.
  const hasConsumer = code === null || code === apiErrorCode.storeFailed;
  return hasConsumer && idleMillis >= 0 && idleMillis <= maxIdleMillis;
}

function errorIn(status: Fields): ApiFailure | null {
  const error = status.object("error");
  const fields = new Fields(error ?? {});
  return (
    error && { code: fields.number("err_code", 0), description: fields.string("description", "") }
  );
}
