// Decides whether a backup is harmed by messages that were removed before it could read them. The
// server and `midge backup` apply the same rule.

export interface ReplacementLimits {
  readonly retention: string;
  readonly discard: string;
  readonly allowRollup: boolean;
  readonly maxMessagesPerSubject: number;
  readonly maxMessages: number;
  readonly maxBytes: number;
}

export interface StreamUsage {
  readonly messages: number;
  readonly bytes: number;
  /** The sequences between the first and the last that have no message. */
  readonly deleted: number;
}

/**
 * Whether a publish can remove an earlier message on its subject, as in a bucket. A backup that
 * has neither message then lacks the subject. A full log loses only its oldest messages.
 */
export function replacesMessages(limits: ReplacementLimits, usage: StreamUsage): boolean {
  const { retention, maxMessagesPerSubject, allowRollup } = limits;
  const canReplace = retention === "limits" && (maxMessagesPerSubject > 0 || allowRollup);
  return canReplace && !isFullLog(limits, usage);
}

function isFullLog(
  { maxMessages, maxBytes, discard }: ReplacementLimits,
  { messages, bytes, deleted }: StreamUsage,
): boolean {
  const messageBytes = bytes / Math.max(1, messages);
  const isFull =
    (maxMessages > 0 && messages >= maxMessages) ||
    (maxBytes > 0 && bytes + 2 * messageBytes > maxBytes);
  return isFull && discard === "old" && deleted === 0;
}
