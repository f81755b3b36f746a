// Fetches a stream's messages on behalf of the logged-in user.

import { asUser, fromBase64, textOf } from "../session/session.ts";

interface EncodedMessage {
  readonly seq: number;
  readonly subject: string;
  readonly time: string;
  readonly headers: string;
  readonly data: string;
  readonly size: number;
  readonly isTruncated: boolean;
}

export interface StoredMessage extends Omit<EncodedMessage, "headers" | "data"> {
  readonly headers: readonly (readonly [string, string])[];
  readonly bytes: Uint8Array;
}

export interface MessageQuery {
  readonly from?: number;
  readonly before?: number;
  readonly since?: string;
  readonly subject?: string;
  readonly last?: readonly string[];
  readonly count?: number;
  readonly whole?: boolean;
}

interface Listing {
  readonly messages: readonly EncodedMessage[];
  readonly hasReachedLimit: boolean;
}

/** Returns fewer messages than requested only if there are no more. The server limits the work for one response. */
export async function messagesOf(
  stream: string,
  filter: MessageQuery,
): Promise<readonly StoredMessage[]> {
  const { messages, hasReachedLimit } = await asUser<Listing>("messages", { stream, ...filter });
  const decoded = messages.map((message) => ({
    ...message,
    headers: headersIn(textOf(message.headers)),
    bytes: fromBase64(message.data),
  }));
  const count = (filter.count ?? 1) - messages.length;
  if (!hasReachedLimit || count <= 0 || filter.last !== undefined) {
    return decoded;
  }
  const last = messages.at(-1)?.seq;
  if (last === undefined) {
    throw new Error("The search for messages timed out.");
  }
  const rest = filter.before === undefined ? { from: last + 1, since: "" } : { before: last };
  return [...decoded, ...(await messagesOf(stream, { ...filter, ...rest, count }))];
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
