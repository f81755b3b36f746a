// Fetches a stream's messages on behalf of the logged-in user.

import { asUser, fromBase64, textOf } from "../session/session.ts";

interface EncodedMessage {
  readonly seq: number;
  readonly subject: string;
  readonly time: string;
  readonly headers: string;
  /** The payload, in base64. */
  readonly data: string;
  readonly size: number;
  readonly isTruncated: boolean;
}

export interface StoredMessage extends Omit<EncodedMessage, "headers"> {
  readonly headers: readonly (readonly [string, string])[];
  /** The headers as they are stored, in base64. */
  readonly headerBlock: string;
  readonly bytes: Uint8Array;
}

export interface MessageQuery {
  readonly from?: number;
  readonly before?: number;
  readonly since?: string;
  readonly until?: string;
  readonly subject?: string;
  readonly header?: string;
  readonly text?: string;
  readonly last?: readonly string[];
  /** Selects the messages with these sequences that are still stored. */
  readonly sequences?: readonly number[];
  readonly count?: number;
  readonly whole?: boolean;
}

interface Listing {
  readonly messages: readonly EncodedMessage[];
  readonly hasReachedLimit: boolean;
  readonly searched: number;
  readonly lastSearched: number;
}

export interface Step {
  readonly messages: readonly StoredMessage[];
  /** The number of messages that the server has examined. */
  readonly searched: number;
  /**
   * The query that continues after this step, or null if there are no more messages. Its count is 0
   * if enough were found.
   */
  readonly rest: (MessageQuery & { readonly count: number }) | null;
}

/**
 * Sends one request. The server limits the work for one response, so it may find fewer messages
 * than there are.
 */
export async function readStep(stream: string, query: MessageQuery): Promise<Step> {
  const listing = await asUser<Listing>("messages", { stream, ...query });
  const { searched, lastSearched, hasReachedLimit } = listing;
  const messages = listing.messages.map((message) => ({
    ...message,
    headers: headersIn(textOf(message.headers)),
    headerBlock: message.headers,
    bytes: fromBase64(message.data),
  }));
  const count = (query.count ?? 1) - messages.length;
  if ((query.last ?? query.sequences) !== undefined || (count > 0 && !hasReachedLimit)) {
    return { messages, searched, rest: null };
  }
  if (searched === 0) {
    throw new Error("The search for messages timed out.");
  }
  const position =
    query.before === undefined ? { from: lastSearched + 1, since: "" } : { before: lastSearched };
  const isAtStart = position.before === 1;
  return { messages, searched, rest: isAtStart ? null : { ...query, ...position, count } };
}

/** Returns fewer messages than requested only if there are no more. */
export async function messagesOf(
  stream: string,
  query: MessageQuery,
): Promise<readonly StoredMessage[]> {
  const { messages, rest } = await readStep(stream, query);
  return rest === null || rest.count <= 0
    ? messages
    : [...messages, ...(await messagesOf(stream, rest))];
}

/** Rejects if there is no such message. */
export async function messageAt(
  stream: string,
  seq: number,
  whole: boolean,
): Promise<StoredMessage> {
  const [message] = await messagesOf(stream, { from: seq, whole });
  if (message?.seq !== seq) {
    throw new Error("The stream no longer has this message.");
  }
  return message;
}

export function headerOf(message: StoredMessage, name: string): string {
  return message.headers.find(([key]) => key === name)?.[1] ?? "";
}

export function headersIn(block: string): readonly (readonly [string, string])[] {
  const lines = block.split("\r\n").slice(1);
  return lines.flatMap((line) => {
    const at = line.indexOf(":");
    return at < 0 ? [] : [[line.slice(0, at), line.slice(at + 1).trim()] as const];
  });
}
