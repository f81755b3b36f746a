// Introduces accounts to gateways. A remote server accepts gateway interest only in accounts that
// were announced to it, so each account is announced once per gateway, before its first interest:
//
//   The interest list starts:
//   INFO {"gateway_cmd":2,"gateway":"<this cluster>","gateway_cmd_payload":"<account in base64>"}
//   The account is interest-only from now on:
//   INFO {"gateway_cmd":3,...}

import { append, noteAppended } from "../connection/outbox";
import { Slot, slotAt } from "../connection/slot";
import { Account } from "./account";
import { SOURCE_GATEWAY } from "./interest-weight";
import { QueueName, queueBytes, releaseQueueName, takeQueueName } from "./queue-name";

const BEGINS: u8 = 50;
const IS_COMPLETE: u8 = 51;
/** The offset of the command digit in the line. */
const COMMAND: usize = 20;
const FILLER: u8 = 61;

const four: usize = memory.data(4);
/** "} and the end of the line. */
const lineEnd: usize = memory.data<u8>([34, 125, 13, 10]);

/** The line up to the account name, or null if there are no gateways. */
let beginning: QueueName | null = null;
/**
 * The last sequence number assigned. Gateways are numbered in the order in which advertising to
 * them began.
 */
let newest: u32 = 0;

/** `INFO {"gateway_cmd":2,"gateway":"...","gateway_cmd_payload":"` */
export function nameIntroduction(start: usize, length: u32): void {
  const before = beginning;
  beginning = takeQueueName(start, length);
  if (before != null) {
    releaseQueueName(before);
  }
}

export function numberGateway(slot: Slot): void {
  newest++;
  slot.gateway = newest;
}

function letter(sextet: u32): u8 {
  if (sextet < 26) {
    return <u8>(65 + sextet);
  }
  if (sextet < 52) {
    return <u8>(71 + sextet);
  }
  if (sextet < 62) {
    return <u8>(sextet - 4);
  }
  return sextet == 62 ? 43 : 47;
}

function byteAt(start: usize, length: u32, offset: u32): u32 {
  return offset < length ? <u32>load<u8>(start + offset) : 0;
}

function putBase64(slot: Slot, start: usize, length: u32): usize {
  let written: usize = 0;
  for (let offset: u32 = 0; offset < length; offset += 3) {
    const bits =
      (byteAt(start, length, offset) << 16) |
      (byteAt(start, length, offset + 1) << 8) |
      byteAt(start, length, offset + 2);
    store<u8>(four, letter(bits >> 18));
    store<u8>(four, letter((bits >> 12) & 63), 1);
    store<u8>(four, offset + 1 < length ? letter((bits >> 6) & 63) : FILLER, 2);
    store<u8>(four, offset + 2 < length ? letter(bits & 63) : FILLER, 3);
    written += put(slot, four, 4);
  }
  return written;
}

function put(slot: Slot, start: usize, length: usize): usize {
  return append(slot, start, length) ? length : 0;
}

function putCommand(slot: Slot, text: QueueName, command: u8, name: QueueName): void {
  const start = queueBytes(text);
  store<u8>(four, command);
  let written = put(slot, start, COMMAND) + put(slot, four, 1);
  written += put(slot, start + COMMAND + 1, <usize>text.length - COMMAND - 1);
  written += putBase64(slot, queueBytes(name), name.length);
  noteAppended(slot, written + put(slot, lineEnd, 4));
}

/**
 * Introduces the account to all gateways that do not know it yet. Call it before advertising its
 * interest to the gateway `to`.
 */
export function introduce(account: Account, to: Slot, first: u32): void {
  const text = beginning;
  const name = account.name;
  if (to.gateway <= account.knownToGateway || text == null || name == null) {
    return;
  }
  for (let index = first; index != 0; index = slotAt(index).nextAdvertising) {
    const slot = slotAt(index);
    if (slot.kind == SOURCE_GATEWAY && slot.gateway > account.knownToGateway) {
      putCommand(slot, text, BEGINS, name);
      putCommand(slot, text, IS_COMPLETE, name);
    }
  }
  account.knownToGateway = newest;
}
