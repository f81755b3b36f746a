// Feeds a connection's input to the parser. It manages the input window, buffers incomplete ops
// between reads, and resumes parsing after an interruption.

import { endLoan, offer, withdraw } from "../connection/loan";
import {
  FLAG_BROKEN,
  FLAG_CONNECTED,
  FLAG_INPUT_SAVED,
  FLAG_STOPS,
  Slot,
} from "../connection/slot";
import { alloc, free, roomFor } from "../memory/arena";
import { windowBase } from "../memory/layout";
import {
  cursor,
  ERROR_MEMORY,
  ERROR_UNKNOWN_OPERATION,
  OP_ERROR,
  OUTCOME_DONE,
  OUTCOME_NEXT,
  OUTCOME_OP,
  OUTCOME_UNFINISHED,
  op,
  reportStall,
  setError,
} from "../protocol/op";
import { parseOps } from "../protocol/parse-client";
import { parseLinkOps } from "../protocol/parse-link";
import { CR } from "../protocol/scan";
import { rowCount } from "./handoff";
import { KIND_CLIENT, KIND_ROUTE } from "./hops";

/**
 * Initial size of the buffer for an incomplete op. It then grows to four times what the client has
 * actually sent.
 */
const FIRST_BODY: usize = 65536;

export function dropKept(slot: Slot): void {
  if (slot.kept != 0) {
    free(slot.kept, slot.keptCapacity);
  }
  slot.kept = 0;
  slot.keptLength = 0;
  slot.keptCapacity = 0;
  slot.bodyNeed = 0;
  slot.flags &= ~FLAG_INPUT_SAVED;
}

function outOfMemory(slot: Slot): i32 {
  slot.flags |= FLAG_BROKEN;
  return setError(ERROR_MEMORY, windowBase, windowBase);
}

// Buffers bytes in a new allocation until more arrive. It does not free the slot's previous buffer.
function keep(slot: Slot, start: usize, length: usize, need: usize): bool {
  // An authenticated route is trusted to send what it declares, which saves the copies of a growing
  // buffer.
  const isTrusted = slot.kind == KIND_ROUTE && (slot.flags & FLAG_CONNECTED) != 0;
  const allowed = isTrusted ? need : max(FIRST_BODY, length << 2);
  const wanted = need == 0 ? length : min(need, allowed);
  const capacity = roomFor(max(wanted, length));
  const kept = alloc(capacity);
  if (kept == 0) {
    return false;
  }
  memory.copy(kept, start, length);
  slot.kept = <u32>kept;
  slot.keptLength = <u32>length;
  slot.keptCapacity = <u32>capacity;
  slot.bodyNeed = <u32>need;
  return true;
}

/**
 * Returns how many of the next input bytes belong to the op being assembled and fit at
 * `bodyTarget`.
 */
export function bodyRoom(slot: Slot): u32 {
  if (slot.bodyNeed == 0 || slot.flags & FLAG_INPUT_SAVED) {
    return 0;
  }
  return min(slot.bodyNeed, slot.keptCapacity) - slot.keptLength;
}

export function bodyTarget(slot: Slot): usize {
  return slot.kept + slot.keptLength;
}

/**
 * Records that `count` bytes were written at `bodyTarget`, and grows the buffer if needed. Returns
 * false when out of memory.
 */
export function bodyTook(slot: Slot, count: u32): bool {
  slot.keptLength += count;
  if (slot.keptLength < slot.keptCapacity || slot.keptLength >= slot.bodyNeed) {
    return true;
  }
  const old: usize = slot.kept;
  const oldCapacity = slot.keptCapacity;
  if (!keep(slot, old, slot.keptLength, slot.bodyNeed)) {
    return false;
  }
  free(old, oldCapacity);
  return true;
}

/**
 * Copies any incomplete line to the window, and returns the address after it, where the next chunk
 * must be written.
 */
export function windowTarget(slot: Slot): usize {
  if (slot.bodyNeed != 0 || slot.keptLength == 0) {
    return windowBase;
  }
  memory.copy(windowBase, slot.kept, slot.keptLength);
  return windowBase + slot.keptLength;
}

/**
 * Parses the op that has been assembled, if any, and then the `length` new bytes at the window
 * target.
 */
export function ingest(slot: Slot, length: u32, nowMillis: f64): i32 {
  if (slot.flags & FLAG_BROKEN) {
    return OUTCOME_DONE;
  }
  cursor.slot = slot;
  cursor.nowMillis = nowMillis;
  cursor.stalledBy = 0;
  cursor.body = 0;
  if (slot.bodyNeed != 0) {
    if (slot.keptLength < slot.bodyNeed) {
      return waitForBody(slot);
    }
    cursor.body = slot.kept;
    cursor.bodyBytes = slot.keptCapacity;
    offer(cursor.body, cursor.bodyBytes);
    cursor.position = slot.kept;
    cursor.end = slot.kept + slot.keptLength;
    cursor.nextPosition = windowBase;
    cursor.nextEnd = windowBase + length;
    slot.kept = 0;
    dropKept(slot);
  } else {
    const before: usize = slot.keptLength;
    dropKept(slot);
    cursor.position = windowBase;
    cursor.end = windowBase + before + length;
    cursor.nextPosition = 0;
    cursor.nextEnd = 0;
  }
  return parseFromCursor(slot);
}

// Validates the first byte after the payload as soon as it arrives.
function waitForBody(slot: Slot): i32 {
  cursor.slot = null;
  const end: usize = slot.kept + slot.bodyNeed - 2;
  if (slot.keptLength == slot.bodyNeed - 1 && load<u8>(end) != CR) {
    slot.flags |= FLAG_BROKEN;
    return setError(ERROR_UNKNOWN_OPERATION, end, end + 1);
  }
  return OUTCOME_DONE;
}

/** Parses from the cursor until the input ends or the caller has to act. */
function parseFromCursor(slot: Slot): i32 {
  while (true) {
    cursor.need = 0;
    const outcome = slot.kind == KIND_CLIENT ? parseOps(slot) : parseLinkOps(slot);
    if (outcome == OUTCOME_UNFINISHED) {
      return keepRest(slot);
    }
    if (outcome != OUTCOME_NEXT) {
      if (outcome == OUTCOME_OP && op.kind == OP_ERROR) {
        slot.flags |= FLAG_BROKEN;
        leave();
      }
      return outcome;
    }
    dropBody();
    if (cursor.nextPosition == cursor.nextEnd) {
      cursor.slot = null;
      return OUTCOME_DONE;
    }
    cursor.position = cursor.nextPosition;
    cursor.end = cursor.nextEnd;
    cursor.nextPosition = 0;
    cursor.nextEnd = 0;
  }
}

function keepRest(slot: Slot): i32 {
  const length = cursor.end - cursor.position;
  const isKept = keep(slot, cursor.position, length, cursor.need);
  leave();
  return isKept ? OUTCOME_DONE : outOfMemory(slot);
}

/** The loan of `cursor.spentBody`, if outboxes have borrowed it. */
let spentLoan: usize = 0;

function freeBody(body: usize, bytes: usize, loan: usize): void {
  if (loan != 0) {
    endLoan(loan);
  } else {
    free(body, bytes);
  }
}

// Frees the assembled op's buffer. If rows may point into it, it is freed when they are cleared.
function dropBody(): void {
  if (cursor.body == 0) {
    return;
  }
  const loan = withdraw();
  if (rowCount() > 0) {
    freeSpentBody();
    cursor.spentBody = cursor.body;
    cursor.spentBytes = cursor.bodyBytes;
    spentLoan = loan;
  } else {
    freeBody(cursor.body, cursor.bodyBytes, loan);
  }
  cursor.body = 0;
}

/** Frees the buffer that was kept for rows. Call it after the rows have been processed. */
export function freeSpentBody(): void {
  if (cursor.spentBody != 0) {
    freeBody(cursor.spentBody, cursor.spentBytes, spentLoan);
    cursor.spentBody = 0;
  }
}

/** Resets the cursor. The bytes of a pending error stay readable until the next `ingest`. */
export function leave(): void {
  dropBody();
  cursor.slot = null;
  cursor.stalledBy = 0;
}

/** Continues parsing where it was interrupted, or parses the input saved by `saveInput`. */
export function resume(slot: Slot, nowMillis: f64): i32 {
  if (slot.flags & FLAG_BROKEN) {
    return OUTCOME_DONE;
  }
  if (cursor.slot == slot) {
    if (cursor.stalledBy != 0) {
      return reportStall();
    }
    return parseFromCursor(slot);
  }
  if (!(slot.flags & FLAG_INPUT_SAVED)) {
    return OUTCOME_DONE;
  }
  const length = slot.keptLength;
  memory.copy(windowBase, slot.kept, length);
  dropKept(slot);
  cursor.slot = slot;
  cursor.nowMillis = nowMillis;
  cursor.stalledBy = 0;
  cursor.body = 0;
  cursor.position = windowBase;
  cursor.end = windowBase + length;
  cursor.nextPosition = 0;
  cursor.nextEnd = 0;
  return parseFromCursor(slot);
}

/**
 * Gives up the unparsed input after OUTCOME_BEFORE_PUBLISH, and returns its address in the window.
 */
export function takeInput(slot: Slot): usize {
  slot.flags &= ~FLAG_STOPS;
  leave();
  return cursor.position;
}

/** Saves the unparsed input in the slot. Returns false when out of memory. */
export function saveInput(slot: Slot): bool {
  if (cursor.slot != slot) {
    return true;
  }
  const first = cursor.end - cursor.position;
  const second = cursor.nextEnd - cursor.nextPosition;
  const length = first + second;
  if (length > 0) {
    const capacity = roomFor(length);
    const kept = alloc(capacity);
    if (kept == 0) {
      leave();
      return false;
    }
    memory.copy(kept, cursor.position, first);
    memory.copy(kept + first, cursor.nextPosition, second);
    slot.kept = <u32>kept;
    slot.keptLength = <u32>length;
    slot.keptCapacity = <u32>capacity;
    slot.bodyNeed = 0;
    slot.flags |= FLAG_INPUT_SAVED;
  }
  leave();
  return true;
}
