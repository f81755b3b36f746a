// Defines the limits that atomic and fast batches share: the server-wide count of open batches, the message size and the required
// API level.

import { apiLevel } from "../../engine-settings.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";

/** The numbers of open batches across all streams of the server. */
export interface BatchTotals {
  atomic: number;
  fast: number;
}

export function exceedsSize(draft: MessageDraft, config: StreamConfig): boolean {
  const { maxMessageSize } = config;
  return maxMessageSize >= 0 && draft.headerLength + draft.bodyLength > maxMessageSize;
}

export function lacksApiLevel(draft: MessageDraft): boolean {
  const level = draft.headers.number(natsHeader.requiredApiLevel);
  return level !== null && (level < 0 || level > apiLevel);
}
