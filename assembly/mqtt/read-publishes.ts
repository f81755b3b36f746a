// Translates a run of common MQTT PUBLISH packets into the HPUB frames that src/mqtt would build
// for them one by one. The frames are then parsed like a NATS client's, so permissions, mappings,
// limits and back-pressure need no second implementation.

import { Slot } from "../connection/slot";
import { copyBytes, writeDecimal } from "../memory/copy";
import { CHUNK_BYTES, SLACK_BYTES, WINDOW_BYTES, windowBase } from "../memory/layout";
import {
  DOLLAR,
  DOT,
  ESCAPED_SPACE,
  isTopicByte,
  MAX_TOPIC_BYTES,
  PLAIN_HEADER,
  PLAIN_HEADER_BYTES,
  PUBLISH,
  SLASH,
  SPACE,
} from "./plain-publish";

/**
 * The packets are copied to the end of the input window, and the frames are written to its
 * beginning.
 */
const packetsBase: usize = windowBase + WINDOW_BYTES - CHUNK_BYTES;

if (WINDOW_BYTES < 2 * CHUNK_BYTES + SLACK_BYTES) {
  ERROR("the window must fit the packets and their frames");
}

/**
 * The most bytes of a frame besides its payload. A byte of the topic becomes up to three bytes of
 * the subject.
 */
const MAX_FRAME_OVERHEAD: usize = 3 * MAX_TOPIC_BYTES + 64;

// "HPUB", " 25 " and "spBv1.0/" as little-endian words.
const HPUB_WORD: u32 = 0x42555048;
const HEADER_SIZE_WORD: u32 = 0x20353220;
const SPARKPLUG_WORD: u64 = 0x2f302e3176427073;
const CRLF: u16 = 0x0a0d;
const STAR: u8 = 42;
const GREATER: u8 = 62;

/** The length of the frames that the last `translateMqtt` wrote. */
let frameBytes: u32 = 0;

export function mqttTarget(): usize {
  return packetsBase;
}

export function mqttFrameBytes(): u32 {
  return frameBytes;
}

/**
 * Writes the subject of a topic. Returns the address after it, or 0 if the topic has a byte that
 * TypeScript must look at.
 */
function writeSubject(target: usize, topic: usize, end: usize): usize {
  let pointer = target;
  let level = target;
  for (let at = topic; at < end; at++) {
    const byte = load<u8>(at);
    if (byte > GREATER ? byte > 126 : !isTopicByte(byte) || byte == STAR || byte == GREATER) {
      return 0;
    }
    if (byte > SLASH) {
      store<u8>(pointer++, byte);
    } else if (byte == SLASH) {
      if (pointer == level) {
        store<u8>(pointer++, SLASH);
      }
      store<u8>(pointer++, DOT);
      level = pointer;
    } else if (byte == DOT) {
      store<u8>(pointer++, SLASH);
      store<u8>(pointer++, SLASH);
    } else if (byte == SPACE) {
      store<u32>(pointer, ESCAPED_SPACE);
      pointer += 3;
    } else {
      store<u8>(pointer++, byte);
    }
  }
  if (pointer == level) {
    store<u8>(pointer++, SLASH);
  }
  return pointer;
}

/**
 * Writes the frame for a packet's bytes after its fixed header. Returns the address after it, or 0
 * if the packet is not common.
 */
function writeFrame(slot: Slot, target: usize, start: usize, end: usize, version: u32): usize {
  const topic = start + 2;
  const topicLength = <usize>bswap<u16>(load<u16>(start));
  const topicEnd = topic + topicLength;
  const payload = version == 5 ? topicEnd + 1 : topicEnd;
  if (
    payload > end ||
    topicLength - 1 >= MAX_TOPIC_BYTES ||
    (version == 5 && load<u8>(topicEnd) != 0) ||
    load<u8>(topic) == DOLLAR ||
    (topicLength >= 8 && load<u64>(topic) == SPARKPLUG_WORD)
  ) {
    return 0;
  }
  const length = end - payload;
  const size = <u32>(PLAIN_HEADER_BYTES + length);
  if (size > slot.maxPayload || target + MAX_FRAME_OVERHEAD + length > windowBase + CHUNK_BYTES) {
    return 0;
  }
  store<u32>(target, HPUB_WORD);
  store<u8>(target, SPACE, 4);
  let pointer = writeSubject(target + 5, topic, topicEnd);
  if (pointer == 0) {
    return 0;
  }
  store<u32>(pointer, HEADER_SIZE_WORD);
  pointer += 4;
  pointer += writeDecimal(pointer, size);
  store<u16>(pointer, CRLF);
  copyBytes(pointer + 2, PLAIN_HEADER, PLAIN_HEADER_BYTES);
  pointer += 2 + PLAIN_HEADER_BYTES;
  copyBytes(pointer, payload, length);
  store<u16>(pointer + length, CRLF);
  return pointer + length + 2;
}

/**
 * Translates the `length` bytes at `mqttTarget` up to the first packet that is incomplete or not
 * common, and leaves the frames in the input window. Returns the number of bytes that it has read.
 */
export function translate(slot: Slot, length: u32, version: u32): u32 {
  const end = packetsBase + <usize>length;
  let packet = packetsBase;
  let target = windowBase;
  while (packet < end && load<u8>(packet) == PUBLISH) {
    let start = packet + 1;
    let remaining: usize = 0;
    let shift: usize = 0;
    let byte: u8 = 0;
    do {
      byte = load<u8>(start++);
      remaining |= (<usize>(byte & 0x7f)) << shift;
      shift += 7;
    } while (byte >= 0x80 && shift < 21);
    // A last byte of 0 means an empty packet, or a length that is not in its shortest form.
    if (byte >= 0x80 || byte == 0 || start + remaining > end) {
      break;
    }
    const next = writeFrame(slot, target, start, start + remaining, version);
    if (next == 0) {
      break;
    }
    target = next;
    packet = start + remaining;
  }
  frameBytes = <u32>(target - windowBase);
  return <u32>(packet - packetsBase);
}
