// Detects reply subjects that would make a responder send a JetStream request on the requester's
// behalf. Clients may not use any reply subject under `$JS.`. Links may carry the reply subjects
// that JetStream issues itself, but no API subjects.

import { wrapLength } from "./gateway-wrap";

// Little-endian words.
const STREAMS: u32 = 0x2e534a24; // $JS.
const API: u32 = 0x2e495041; // API.
const ACK: u32 = 0x2e4b4341; // ACK.
const FLOW: u32 = 0x2e4346; // FC.
const THREE_BYTES: u32 = 0xffffff;
const SNAPSHOT: u64 = 0x544f485350414e53;
const DOT: u8 = 46;

const HARMLESS: u32 = 0;
/** A reply subject that JetStream issues: an acknowledgement, flow control or a snapshot chunk. */
const GIVEN_OUT: u32 = 1;
/** `$JS.API.` or `$JS.<domain>.API.` */
const REQUEST: u32 = 2;

function meaningOf(start: usize, length: usize): u32 {
  const end = start + length;
  let pointer = start;
  while (wrapLength(pointer, end - pointer) != 0) {
    pointer += wrapLength(pointer, end - pointer);
  }
  if (pointer + 8 > end || load<u32>(pointer) != STREAMS) {
    return HARMLESS;
  }
  pointer += 4;
  const word = load<u32>(pointer);
  if (word == API) {
    return REQUEST;
  }
  if (
    word == ACK ||
    (word & THREE_BYTES) == FLOW ||
    (pointer + 9 <= end && load<u64>(pointer) == SNAPSHOT && load<u8>(pointer, 8) == DOT)
  ) {
    return GIVEN_OUT;
  }
  while (pointer < end && load<u8>(pointer) != DOT) {
    pointer++;
  }
  return pointer + 5 <= end && load<u32>(pointer, 1) == API ? REQUEST : HARMLESS;
}

/**
 * Whether the reply subject is forged. JetStream sends its own reply subjects to subscribers, never
 * to its API, so a client cannot direct the response to a pull request at an acknowledgement
 * subject.
 */
export function isForged(
  subject: usize,
  subjectLength: usize,
  reply: usize,
  replyLength: usize,
): bool {
  const meaning = meaningOf(reply, replyLength);
  return (
    meaning == REQUEST || (meaning == GIVEN_OUT && meaningOf(subject, subjectLength) != HARMLESS)
  );
}
