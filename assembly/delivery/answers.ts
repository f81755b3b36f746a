// Queues the server's responses, such as publish acknowledgements, until their tickets are reached,
// and then sends them in order. The caller decides what a ticket means.

import { alloc, free } from "../memory/arena";
import { copyBytes } from "../memory/copy";
import { SLACK_BYTES } from "../memory/layout";
import { Account } from "../subject/account";
import { rowAt, rowCount } from "./handoff";
import { deliverParts } from "./internal";
import { clearStaging, stage } from "./staging";

// The kinds of response, which decide what `failAnswers` does with each.
/**
 * A response whose body is built from a number when it is sent. On failure, an error replaces it.
 */
export const ANSWER_NUMBER: u32 = 0;
/** A success response. On failure, an error replaces it. */
export const ANSWER_PROMISE: u32 = 1;
/** A rejection. It is sent unchanged on failure. */
export const ANSWER_REFUSAL: u32 = 2;

/** One queue of responses, for example those of a stream. */
@unmanaged
export class Answers {
  count: u32;
  /** The text that precedes the number in an ANSWER_NUMBER response, and its length. */
  text: u32;
  textLength: u32;
  /** The chunk being read, and the read position in it. */
  first: u32;
  readPointer: u32;
  /** The chunk being written. */
  last: u32;
  writePointer: u32;
  writeEnd: u32;
  /** The chunk of the response that `nextAnswer` returned last. */
  listed: u32;
}

/** A chunk of memory that contains consecutive responses. */
@unmanaged
class Piece {
  next: u32;
  bytes: u32;
  /** The end of the last response. It is set when the next chunk is started. */
  end: u32;
  padding: u32;
}

@unmanaged
class Answer {
  ticket: f64;
  number: f64;
  toLength: u32;
  headerLength: u32;
  bodyLength: u32;
  fate: u32;
  // then subject, header block and body
}

/** The first chunk is small, because most streams have few responses waiting. */
const FIRST_PIECE: usize = 512;
const LATER_PIECE: usize = 16384;
/** Space for a number below 2^64 and a closing brace. */
const NUMBER_BYTES: usize = 24;
const CLOSING_BRACE: u8 = 125;

function partsOf(answer: Answer): usize {
  return changetype<usize>(answer) + offsetof<Answer>();
}

function sizeOf(partsLength: usize): usize {
  return (offsetof<Answer>() + partsLength + 7) & ~7;
}

/** Creates a queue. Returns 0 when out of memory. */
export function openAnswers(): usize {
  const pointer = alloc(offsetof<Answers>());
  if (pointer != 0) {
    memory.fill(pointer, 0, offsetof<Answers>());
  }
  return pointer;
}

function dropText(answers: Answers): void {
  if (answers.text != 0) {
    free(answers.text, <usize>answers.textLength + SLACK_BYTES);
    answers.text = 0;
    answers.textLength = 0;
  }
}

/** Sets the text that precedes every number. Returns false when out of memory. */
export function setAnswerText(answers: Answers, start: usize, length: u32): bool {
  dropText(answers);
  const pointer = alloc(<usize>length + SLACK_BYTES);
  if (pointer == 0) {
    return false;
  }
  copyBytes(pointer, start, length);
  answers.text = <u32>pointer;
  answers.textLength = length;
  return true;
}

function clearAnswers(answers: Answers): void {
  let pointer: usize = answers.first;
  while (pointer != 0) {
    const piece = changetype<Piece>(pointer);
    const next: usize = piece.next;
    free(pointer, piece.bytes);
    pointer = next;
  }
  answers.count = 0;
  answers.first = 0;
  answers.last = 0;
  answers.writePointer = 0;
  answers.writeEnd = 0;
}

export function closeAnswers(answers: Answers): void {
  clearAnswers(answers);
  dropText(answers);
  free(changetype<usize>(answers), offsetof<Answers>());
}

function addPiece(answers: Answers, min: usize): bool {
  const usual = answers.last == 0 ? FIRST_PIECE : LATER_PIECE;
  const bytes = max(usual, offsetof<Piece>() + min + SLACK_BYTES);
  const pointer = alloc(bytes);
  if (pointer == 0) {
    return false;
  }
  const piece = changetype<Piece>(pointer);
  piece.next = 0;
  piece.bytes = <u32>bytes;
  const start = <u32>(pointer + offsetof<Piece>());
  if (answers.last == 0) {
    answers.first = <u32>pointer;
    answers.readPointer = start;
  } else {
    const last = changetype<Piece>(<usize>answers.last);
    last.next = <u32>pointer;
    last.end = answers.writePointer;
  }
  answers.last = <u32>pointer;
  answers.writePointer = start;
  answers.writeEnd = <u32>(pointer + bytes - SLACK_BYTES);
  return true;
}

/**
 * Reserves space for a response with parts of this total length. Returns null when out of memory.
 */
function take(answers: Answers, partsLength: usize): Answer | null {
  const size = sizeOf(partsLength);
  if (<usize>answers.writePointer + size > <usize>answers.writeEnd && !addPiece(answers, size)) {
    return null;
  }
  const answer = changetype<Answer>(<usize>answers.writePointer);
  answers.writePointer += <u32>size;
  answers.count++;
  return answer;
}

/**
 * Queues a response made of the queue's text, this number and a closing brace. Returns false when
 * out of memory.
 */
export function answerNumber(
  answers: Answers,
  ticket: f64,
  number: f64,
  to: usize,
  toLength: u32,
): bool {
  const answer = take(answers, toLength);
  if (answer == null) {
    return false;
  }
  answer.ticket = ticket;
  answer.number = number;
  answer.toLength = toLength;
  answer.headerLength = 0;
  answer.bodyLength = 0;
  answer.fate = ANSWER_NUMBER;
  copyBytes(partsOf(answer), to, toLength);
  return true;
}

/**
 * Queues a numbered response for each row that has a reply subject; the number increases by one per
 * row. Returns how many were queued, or -1 when out of memory.
 */
export function answerRows(
  answers: Answers,
  ticket: f64,
  number: f64,
  first: u32,
  count: u32,
): i32 {
  let answered: i32 = 0;
  for (let index: u32 = 0; index < count; index++) {
    const row = rowAt(first + index);
    if (row.replyLength > 0) {
      if (!answerNumber(answers, ticket, number + <f64>index, row.reply, row.replyLength)) {
        return -1;
      }
      answered++;
    }
  }
  return answered;
}

/**
 * Queues a response. `parts` contains the subject, header block and body consecutively. Returns
 * false when out of memory.
 */
export function answerWith(
  answers: Answers,
  ticket: f64,
  fate: u32,
  parts: usize,
  toLength: u32,
  headerLength: u32,
  bodyLength: u32,
): bool {
  const length: usize = toLength + headerLength + bodyLength;
  const answer = take(answers, length);
  if (answer == null) {
    return false;
  }
  answer.ticket = ticket;
  answer.number = 0;
  answer.toLength = toLength;
  answer.headerLength = headerLength;
  answer.bodyLength = bodyLength;
  answer.fate = fate;
  copyBytes(partsOf(answer), parts, length);
  return true;
}

function writeNumber(target: usize, value: u64): usize {
  let digits: usize = 1;
  for (let bound: u64 = 10; bound <= value && digits < 19; bound *= 10) {
    digits++;
  }
  let pointer = target + digits;
  let left = value;
  while (left > 0xffffffff) {
    const tens = left / 10;
    store<u8>(--pointer, <u8>(48 + (left - tens * 10)));
    left = tens;
  }
  // The remaining digits use 32-bit division, which is much faster.
  for (let rest = <u32>left; pointer > target;) {
    const tens = rest / 10;
    store<u8>(--pointer, <u8>(48 + (rest - tens * 10)));
    rest = tens;
  }
  return digits;
}

// Sends a response. Its parts are staged, because an internal subscriber may read them until the
// rows are cleared.
function leave(account: Account, answers: Answers, answer: Answer): void {
  const toLength: usize = answer.toLength;
  const isNumber = answer.fate == ANSWER_NUMBER;
  const rest: usize = isNumber
    ? <usize>answers.textLength + NUMBER_BYTES
    : answer.headerLength + answer.bodyLength;
  const parts = stage(toLength + rest + 2);
  if (parts == 0) {
    return;
  }
  let bodyLength = answer.bodyLength;
  if (isNumber) {
    copyBytes(parts, partsOf(answer), toLength);
    const body = parts + toLength;
    copyBytes(body, answers.text, answers.textLength);
    const digits = writeNumber(body + answers.textLength, <u64>answer.number);
    store<u8>(body + answers.textLength + digits, CLOSING_BRACE);
    bodyLength = answers.textLength + <u32>digits + 1;
  } else {
    copyBytes(parts, partsOf(answer), toLength + rest);
  }
  deliverParts(account, parts, <u32>toLength, 0, 0, answer.headerLength, bodyLength, 1);
}

function leaveSaying(account: Account, answer: Answer, body: usize, bodyLength: u32): void {
  const parts = stage(answer.toLength + bodyLength + 2);
  if (parts != 0) {
    copyBytes(parts, partsOf(answer), answer.toLength);
    copyBytes(parts + answer.toLength, body, bodyLength);
    deliverParts(account, parts, answer.toLength, 0, 0, 0, bodyLength, 1);
  }
}

/** Removes the oldest response. */
function drop(answers: Answers, answer: Answer): void {
  answers.count--;
  if (answers.count == 0) {
    clearAnswers(answers);
    return;
  }
  const length: usize = answer.toLength + answer.headerLength + answer.bodyLength;
  answers.readPointer += <u32>sizeOf(length);
  const piece = changetype<Piece>(<usize>answers.first);
  if (answers.first != answers.last && answers.readPointer == piece.end) {
    answers.first = piece.next;
    answers.readPointer = piece.next + <u32>offsetof<Piece>();
    free(changetype<usize>(piece), piece.bytes);
  }
}

/** Sends all responses up to and including the ticket. Returns how many remain. */
export function releaseAnswers(answers: Answers, account: Account, ticket: f64): u32 {
  while (answers.count > 0) {
    const answer = changetype<Answer>(<usize>answers.readPointer);
    if (answer.ticket > ticket) {
      break;
    }
    leave(account, answers, answer);
    drop(answers, answer);
    if (rowCount() == 0) {
      clearStaging();
    }
  }
  return answers.count;
}

/**
 * Returns the response after `previous`, or the first one for 0. It must exist.
 * src/wasm/wasm-answers.ts reads it.
 */
export function nextAnswer(answers: Answers, previous: usize): usize {
  if (previous == 0) {
    answers.listed = answers.first;
    return answers.readPointer;
  }
  const answer = changetype<Answer>(previous);
  const next = previous + sizeOf(answer.toLength + answer.headerLength + answer.bodyLength);
  const piece = changetype<Piece>(answers.listed);
  if (answers.listed == answers.last || next != piece.end) {
    return next;
  }
  answers.listed = piece.next;
  return answers.listed + offsetof<Piece>();
}

/**
 * Empties the queue after a failure: rejections are sent unchanged, successes get `body` instead,
 * and others are dropped.
 */
export function failAnswers(
  answers: Answers,
  account: Account,
  body: usize,
  bodyLength: u32,
): void {
  while (answers.count > 0) {
    const answer = changetype<Answer>(<usize>answers.readPointer);
    if (answer.fate == ANSWER_REFUSAL) {
      leave(account, answers, answer);
    } else if (answer.fate <= ANSWER_PROMISE) {
      leaveSaying(account, answer, body, bodyLength);
    }
    drop(answers, answer);
  }
}
