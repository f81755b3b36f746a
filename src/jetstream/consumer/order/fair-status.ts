// Defines the status of a fair consumer, and its two forms in consumer info: the field `fair`, and
// entries in the metadata for client libraries that drop unknown fields.

import { extensionKeys } from "../../../formats/extension-keys.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { JsonObject } from "../../../formats/json-fields.ts";

const names = extensionKeys.fairStatus;

/** A key that has undelivered messages. */
export interface WaitingKey {
  /** Returns the key, or null while its messages are being loaded. It never waits for the disk. */
  readonly text: () => string | null;
  /** Shortly after a removal, this may still include removed messages. */
  readonly waiting: number;
  readonly inFlight: number;
}

export interface FairStatus {
  readonly waitingKeys: number;
  /** Describes the limit that stops the consumer from reading further, or "". */
  readonly limit: string;
  /** The keys with the most undelivered messages, in descending order. */
  readonly topKeys: readonly WaitingKey[];
}

function topKeysJson({ topKeys }: FairStatus): readonly JsonObject[] {
  return topKeys.map(({ text, waiting, inFlight }) => ({
    key: text() ?? undefined,
    waiting,
    in_flight: inFlight,
  }));
}

export function fairStatusJson(status: FairStatus): JsonObject {
  return {
    status: "active",
    waiting_keys: status.waitingKeys,
    limit: omitEmpty(status.limit),
    top_keys: omitEmpty(topKeysJson(status)),
  };
}

/** Returns the metadata entries that report the status. */
export function fairStatusMetadata(status: FairStatus): Readonly<Record<string, string>> {
  const keys = topKeysJson(status);
  return {
    [names.status]: "active",
    [names.waitingKeys]: String(status.waitingKeys),
    ...(status.limit === "" ? {} : { [names.limit]: status.limit }),
    ...(keys.length === 0 ? {} : { [names.topKeys]: JSON.stringify(keys) }),
  };
}
