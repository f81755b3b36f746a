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

export async function messagesOf(
  stream: string,
  filter: MessageQuery,
): Promise<readonly StoredMessage[]> {
  const { messages } = await asUser<{ messages: readonly EncodedMessage[] }>("messages", {
    stream,
    ...filter,
  });
  return messages.map((message) => ({
    ...message,
    headers: headersIn(textOf(message.headers)),
    bytes: fromBase64(message.data),
  }));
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
