// Defines the extension record for state that few subscriptions need: the links between a
// subscription and its shadows in other accounts (stream imports), the template that transforms the
// delivered subject, and a per-subscription deny list.

import { alloc, free } from "../memory/arena";
import { QueueName, releaseQueueName } from "./queue-name";
import { STAR, TAIL, tokenEnd } from "./trie";

@unmanaged
export class Extension {
  /** For a shadow: the subscription that it represents. */
  primary: u32;
  firstShadow: u32;
  nextShadow: u32;
  /** The compiled template, or 0 to deliver the published subject unchanged. */
  show: u32;
  showBytes: u32;
  /** For a primary: its own pattern set of subjects that it must not receive, or 0. */
  denied: u32;
  /** For a route's interest: the leaf node cluster that it represents, or null. */
  cluster: QueueName | null;
}

// A compiled template is a sequence of pieces: length u32, kind u8, and for LITERAL that many
// bytes. For TOKEN, the length field is the index of a token of the published subject. For REST, it
// is the index of the first of the remaining tokens.
const LITERAL: u8 = 0;
const TOKEN: u8 = 1;
const REST: u8 = 2;
const PIECE_HEAD: usize = 5;
const NOT_FOUND: u32 = 0xffffffff;

export function newExtension(): Extension | null {
  const piece = alloc(offsetof<Extension>());
  if (piece == 0) {
    return null;
  }
  memory.fill(piece, 0, offsetof<Extension>());
  return changetype<Extension>(piece);
}

export function freeExtension(extension: Extension): void {
  const cluster = extension.cluster;
  if (cluster != null) {
    releaseQueueName(cluster);
  }
  if (extension.show != 0) {
    free(extension.show, extension.showBytes);
  }
  free(changetype<usize>(extension), offsetof<Extension>());
}

function isDigit(byte: u8): bool {
  return byte >= 48 && byte <= 57;
}

// Returns the token index of a pattern's n-th wildcard (from 1), shifted left by one. The low bit
// is set for `>`.
function wildcardAt(pattern: usize, end: usize, wanted: u32): u32 {
  let token = pattern;
  let index: u32 = 0;
  let seen: u32 = 0;
  while (token <= end) {
    const stop = tokenEnd(token, end);
    const byte = stop - token == 1 ? load<u8>(token) : 0;
    if (byte == STAR || byte == TAIL) {
      if (++seen == wanted) {
        return (index << 1) | (byte == TAIL ? 1 : 0);
      }
    }
    token = stop + 1;
    index++;
  }
  return NOT_FOUND;
}

function writePiece(target: usize, length: u32, kind: u8): void {
  store<u32>(target, length);
  store<u8>(target + 4, kind);
}

/** Returns n if the whole token is `$n`, otherwise 0. */
function placeholder(token: usize, stop: usize): u32 {
  if (stop - token < 2 || stop - token > 7 || load<u8>(token) != 36) {
    return 0;
  }
  let number: u32 = 0;
  for (let pointer = token + 1; pointer < stop; pointer++) {
    if (!isDigit(load<u8>(pointer))) {
      return 0;
    }
    number = number * 10 + load<u8>(pointer) - 48;
  }
  return number;
}

function writeLiteral(target: usize, from: usize, stop: usize): usize {
  if (from == stop) {
    return target;
  }
  writePiece(target, <u32>(stop - from), LITERAL);
  memory.copy(target + PIECE_HEAD, from, stop - from);
  return target + PIECE_HEAD + (stop - from);
}

/**
 * Compiles a template whose tokens $1, $2... refer to the wildcards of a pattern. A number without
 * a corresponding wildcard stays literal. Returns false when out of memory.
 */
export function compileShow(
  extension: Extension,
  template: usize,
  templateLength: usize,
  pattern: usize,
  patternLength: usize,
): bool {
  const room = (templateLength + 1) * (PIECE_HEAD + 1);
  const show = alloc(room);
  if (show == 0) {
    return false;
  }
  extension.show = <u32>show;
  extension.showBytes = <u32>room;
  const end = template + templateLength;
  let target = show;
  let literal = template;
  let token = template;
  while (token < end) {
    const stop = tokenEnd(token, end);
    const number = placeholder(token, stop);
    const found = number == 0 ? NOT_FOUND : wildcardAt(pattern, pattern + patternLength, number);
    if (found != NOT_FOUND) {
      target = writeLiteral(target, literal, token);
      writePiece(target, found >> 1, found & 1 ? REST : TOKEN);
      target += PIECE_HEAD;
      literal = stop;
    }
    token = stop + 1;
  }
  target = writeLiteral(target, literal, end);
  writePiece(target, 0, LITERAL);
  return true;
}

function tokenAt(subject: usize, end: usize, wanted: u32): usize {
  let token = subject;
  for (let index: u32 = 0; index < wanted && token < end; index++) {
    token = tokenEnd(token, end) + 1;
  }
  return token;
}

/** Returns the length that `writeDisplaySubject` would write. */
export function displayLengthOf(extension: Extension, subject: usize, length: usize): u64 {
  return applyTemplate(extension, subject, length, 0);
}

/** Writes the transformed subject and returns its length. */
export function writeDisplaySubject(
  extension: Extension,
  subject: usize,
  length: usize,
  target: usize,
): usize {
  return <usize>applyTemplate(extension, subject, length, target);
}

// With a target of 0, this only measures.
function applyTemplate(extension: Extension, subject: usize, length: usize, target: usize): u64 {
  const end = subject + length;
  let piece: usize = extension.show;
  let written: u64 = 0;
  // Placeholders are usually in ascending order, so the search for a token continues from the
  // previous one.
  let token = subject;
  let tokenIndex: u32 = 0;
  while (true) {
    const number = load<u32>(piece);
    const kind = load<u8>(piece + 4);
    piece += PIECE_HEAD;
    let from = piece;
    let stop = piece + <usize>number;
    if (kind != LITERAL) {
      token =
        number < tokenIndex
          ? tokenAt(subject, end, number)
          : tokenAt(token, end, number - tokenIndex);
      tokenIndex = number;
      from = token;
      stop = kind == TOKEN ? tokenEnd(from, end) : end;
    } else if (number == 0) {
      return written;
    } else {
      piece = stop;
    }
    if (from < stop) {
      if (target != 0) {
        memory.copy(target + <usize>written, from, stop - from);
      }
      written += stop - from;
    }
  }
}
