// Sends a traced message to links. Each link gets its own hop number at the end of the headers,
// which distinguishes the traces of the other servers. TypeScript supplies the header block, and it
// is not parsed here.

import { LINK_TAKES_TRACES, Slot } from "../connection/slot";
import { alloc, free } from "../memory/arena";
import { writeDecimal } from "../memory/copy";
import { message } from "./message";

/** Space for the hop number and the terminator of the header block. */
const END_BYTES: u32 = 16;
const TWO_LINE_ENDS: u32 = 0x0a0d0a0d;

@unmanaged
class Following {
  /** The header block up to the hop number, or 0 while no message is traced. */
  block: usize;
  length: u32;
  /** Counts the links that the message was sent to, or would have been. */
  hops: u32;
  /**
   * Trace only: the message is not delivered to local subscribers, nor to links without trace
   * support.
   */
  isOnly: u32;
  // The copy sent to a link, and the original values to restore in `message`.
  copy: usize;
  copySize: usize;
  payload: usize;
  payloadLength: u32;
  headerLength: u32;
}

const following: Following = changetype<Following>(memory.data(offsetof<Following>(), 8));

/** Starts tracing a message. When out of memory, links receive it unchanged. */
export function follow(block: usize, length: u32, hops: u32, isOnly: u32): void {
  following.block = alloc(max(length, 1));
  if (following.block != 0) {
    memory.copy(following.block, block, length);
  }
  following.length = length;
  following.hops = hops;
  following.isOnly = isOnly;
}

export function unfollow(): void {
  if (following.block != 0) {
    free(following.block, max(following.length, 1));
  }
  following.block = 0;
  following.isOnly = 0;
}

export function isFollowed(): bool {
  return following.block != 0;
}

export function isForLinksOnly(): bool {
  return following.isOnly != 0;
}

/**
 * Replaces `message` with the version for this link, until `endHop`. Returns false if nothing is to
 * be sent to the link.
 */
export function beginHop(slot: Slot): bool {
  following.hops++;
  following.copy = 0;
  if (following.isOnly != 0 && !(slot.linkFlags & LINK_TAKES_TRACES)) {
    return false;
  }
  const bodyLength = message.payloadLength - message.headerLength;
  const bytes: usize = <usize>following.length + END_BYTES + bodyLength + 2;
  const copy = alloc(bytes);
  if (copy == 0) {
    return false;
  }
  memory.copy(copy, following.block, following.length);
  let end: usize = copy + following.length;
  end += writeDecimal(end, following.hops);
  store<u32>(end, TWO_LINE_ENDS);
  end += 4;
  memory.copy(end, message.payload + message.headerLength, <usize>bodyLength + 2);
  following.copy = copy;
  following.copySize = bytes;
  following.payload = message.payload;
  following.payloadLength = message.payloadLength;
  following.headerLength = message.headerLength;
  message.payload = copy;
  message.headerLength = <u32>(end - copy);
  message.payloadLength = message.headerLength + bodyLength;
  return true;
}

export function endHop(): void {
  if (following.copy != 0) {
    message.payload = following.payload;
    message.payloadLength = following.payloadLength;
    message.headerLength = following.headerLength;
    free(following.copy, following.copySize);
    following.copy = 0;
  }
}
