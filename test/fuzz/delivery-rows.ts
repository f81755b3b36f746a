// Implements the internal receivers of the delivery fuzzer. A receiver's number determines what it
// does with a row.

import type { Fabric } from "../../src/wasm/fabric.ts";
import {
  type AccountIndex,
  noSlot,
  type SlotIndex,
  type SubscriptionRef,
} from "../../src/wasm/fabric-handles.ts";
import { bytes, text } from "../contract/fabric/fabric-stage.ts";
import type { Transcript } from "./delivery-transcript.ts";

/** Rows can cause further rows, so the replies per routing round are limited. */
const answersPerRouting = 12;

interface Row {
  readonly index: number;
  readonly receiver: number;
  readonly origin: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  readonly reply: string;
}

export class DeliveryRows {
  readonly receivers: Map<number, SubscriptionRef> = new Map();
  readonly #fabric: Fabric;
  readonly #transcript: Transcript;

  constructor(fabric: Fabric, transcript: Transcript) {
    this.#fabric = fabric;
    this.#transcript = transcript;
  }

  remove(receiver: number): void {
    const reference = this.receivers.get(receiver);
    if (reference !== undefined) {
      this.#fabric.unsubscribe(reference);
      this.receivers.delete(receiver);
    }
  }

  /** Routes all pending rows, including those that the routing produces. */
  route(): void {
    const { rows } = this.#fabric;
    if (rows.count === 0) {
      return;
    }
    for (let index = 0; index < rows.count; index += 1) {
      const row = this.#read(index);
      if (index < answersPerRouting) {
        this.#answer(row);
      }
    }
    this.#fabric.clearRows();
  }

  #read(index: number): Row {
    const { rows } = this.#fabric;
    const part = (start: number, length: number): string => text(rows.bytes, start, length);
    const subject = part(rows.subjectStart(index), rows.subjectLength(index));
    const reply = part(rows.replyStart(index), rows.replyLength(index));
    const headers = part(rows.headerStart(index), rows.headerLength(index));
    const body = part(rows.bodyStart(index), rows.bodyLength(index));
    const displaySubject = part(rows.displayStart(index), rows.displayLength(index));
    const [receiver, origin] = [rows.receiver(index), rows.origin(index)];
    const account = rows.account(index);
    const isKnown = this.receivers.get(receiver) === rows.subscription(index);
    const { slotName, accountName } = {
      slotName: this.#transcript.slotName(origin),
      accountName: this.#transcript.accountName(account),
    };
    const names = `${receiver} ${isKnown} ${slotName} ${accountName}`;
    this.#transcript.note(
      `row ${names} [${subject}] [${reply}] [${headers}] [${body}] [${displaySubject}]`,
    );
    this.#transcript.note(
      `${rows.plainRows(index, 50, 1000)} plain, ${rows.plainRows(index, 500, 2)} of two`,
    );
    const repeats = rows.plainRows(index, 500, 2) === 2 && rows.repeatsSubject(index + 1);
    this.#transcript.note(`${rows.plainGets(index, index % 3, 5)} gets, repeated: ${repeats}`);
    if (rows.plainRows(index, 500, 1) === 1) {
      this.#transcript.note(`id ${rows.idOffset(index)} ${rows.idLength(index)}`);
    }
    return { index, receiver, origin, account, subject, reply };
  }

  #answer(row: Row): void {
    switch (row.receiver % 4) {
      case 1:
        this.#forward(
          row,
          this.#otherAccount(row),
          this.#publisher(row),
          `f.${row.receiver}`,
          row.reply,
        );
        this.#forward(row, row.account, noSlot, "c", "");
        break;
      case 2:
        this.#reply(row);
        break;
      case 3:
        this.#forwardWithHeaders(row);
        break;
      default:
        this.#leaveAfterOne(row);
        break;
    }
  }

  /** The publisher may have been closed while its rows were waiting. */
  #publisher({ origin }: Row): SlotIndex {
    return this.#transcript.slotName(origin) === "gone" ? noSlot : origin;
  }

  #otherAccount({ account }: Row): AccountIndex {
    return this.#transcript.account(this.#transcript.accounts.indexOf(account) + 1);
  }

  #forward(
    row: Row,
    account: AccountIndex,
    origin: SlotIndex,
    subject: string,
    reply: string,
    headers?: Uint8Array,
  ): void {
    const count = this.#fabric.forward(
      row.index,
      account,
      origin,
      subject,
      reply,
      headers,
      row.origin,
    );
    this.#transcript.note(`forwarded to ${count}`);
  }

  #reply({ account, subject, reply }: Row): void {
    if (reply !== "") {
      const answer = { account, origin: noSlot, subject: reply, reply: "" };
      const count = this.#fabric.publish({ ...answer, headers: bytes(""), body: bytes(subject) });
      this.#transcript.note(`answer reached ${count}`);
    }
  }

  #forwardWithHeaders(row: Row): void {
    const headers = bytes(row.receiver === 3 ? "NATS/1.0\r\nX: y\r\n\r\n" : "");
    const publisher = this.#publisher(row);
    this.#forward(row, this.#otherAccount(row), publisher, "a", row.reply, headers);
    if (publisher !== noSlot && row.reply !== "") {
      this.#fabric.sendNoResponders(publisher, row.reply, row.subject);
    }
  }

  /** Half of the passive receivers unsubscribe after one message, as a request does. */
  #leaveAfterOne({ receiver }: Row): void {
    if (receiver % 8 === 4) {
      this.remove(receiver);
    }
  }
}
