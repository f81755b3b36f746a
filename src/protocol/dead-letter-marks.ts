// Defines the headers and message IDs by which servers and commands recognize dead letters.

export const deadLetterHeaderPrefix = "Nats-Dead-Letter-";

/**
 * The message ID of every dead letter begins with this. An interest stream rejects such a message
 * if no consumer wants it, because the sender deletes its own copy after the acknowledgement.
 */
export const deadLetterIdPrefix = "dead-letter.";

/** The same for a resent dead letter. The empty token is where a dead letter names its stream. */
export const resentIdPrefix: string = `${deadLetterIdPrefix}.resent.`;
