// Opens the message store of a stream as its configuration specifies.

import type { MessageStore } from "../store/message-store.ts";
import type { Stores } from "../store/stores.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";

/** Throws if the store cannot be opened. For `isNew`, see StreamStoreOptions. */
export function openStore(
  stores: Stores,
  account: string,
  config: StreamConfig,
  isNew = false,
): MessageStore {
  return stores.openMessages(
    { account, stream: config.name },
    {
      storage: config.storage,
      compression: config.compression,
      firstSequence: Math.max(config.firstSequence, 1),
      isAsync: config.persistMode === "async",
      isNew,
    },
  );
}
