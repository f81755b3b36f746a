// Fetches a stream's messages on behalf of the logged-in user.

import { asUser, bytesOf, textOf } from "../session/session.ts";

interface Sent {
  readonly seq: number;
  readonly subject: string;
  readonly time: string;
  readonly headers: string;
  readonly data: string;
  readonly size: number;
  readonly isCut: boolean;
}

export interface Stored extends Omit<Sent, "headers" | "data"> {
  readonly headers: readonly (readonly [string, string])[];
  readonly bytes: Uint8Array;
}

export interface Wanted {
  readonly from?: number;
  readonly before?: number;
  readonly since?: string;
  readonly subject?: string;
  readonly last?: readonly string[];
  readonly count?: number;
  readonly whole?: boolean;
}

export async function messagesOf(stream: string, wanted: Wanted): Promise<readonly Stored[]> {
  const { messages } = await asUser<{ messages: readonly Sent[] }>("messages", {
    stream,
    ...wanted,
  });
  return messages.map((message) => ({
    ...message,
    headers: headersIn(textOf(message.headers)),
    bytes: bytesOf(message.data),
  }));
}

export function headerOf(message: Stored, name: string): string {
  return message.headers.find(([key]) => key === name)?.[1] ?? "";
}

function headersIn(block: string): readonly (readonly [string, string])[] {
  const lines = block.split("\r\n").slice(1);
  return lines.flatMap((line) => {
    const at = line.indexOf(":");
    return at < 0 ? [] : [[line.slice(0, at), line.slice(at + 1).trim()] as const];
  });
}
