// Publishes messages that originate inside the server: each is staged in WASM memory, then
// published with one call. Accounts are identified by the module's handles.

import type { OutgoingMessage } from "../base/outgoing-message.ts";
import { textAt } from "../base/text.ts";
import type { PublishOptions } from "./fabric.ts";
import { noSlot, type SlotIndex } from "./fabric-handles.ts";
import { type FieldGuard, refusedField } from "./field-guard.ts";
import type { FabricExports } from "./module.ts";
import { lengthOf, type Stage } from "./staged-text.ts";

export class InternalMessages {
  readonly #exports: FabricExports;
  readonly #stage: Stage;
  readonly #guard: FieldGuard;

  constructor(exports: FabricExports, stage: Stage, guard: FieldGuard) {
    this.#exports = exports;
    this.#stage = stage;
    this.#guard = guard;
  }

  publish(
    account: number,
    options: PublishOptions,
    skipsShadows: boolean,
    via: SlotIndex = noSlot,
  ): number {
    if (!this.#admits(options.subject, options.reply)) {
      return 0;
    }
    const { headers, body, bodyParts } = options;
    const subject = this.#stage.textStart(options.subject);
    const subjectLength = this.#stage.textLength;
    const reply = this.#stage.textStart(options.reply);
    const replyLength = this.#stage.textLength;
    const payload = this.#stage.payload(headers, body, bodyParts);
    const receivers = this.#exports.publishInternal(
      account | 0,
      options.origin,
      subject | 0,
      subjectLength,
      reply | 0,
      replyLength,
      payload | 0,
      headers.length,
      headers.length + body.length + lengthOf(bodyParts),
      skipsShadows ? 1 : 0,
      via,
    );
    this.#stage.clear();
    return receivers;
  }

  deliver(account: number, message: OutgoingMessage): number {
    const receivers = this.#exports.deliverInternal(
      account | 0,
      this.#stage.outgoing(message) | 0,
      message.toLength,
      message.subjectLength,
      message.replyLength,
      message.headerLength,
      message.bodyLength,
      message.isOnce ? 1 : 0,
    );
    this.#stage.clear();
    if (receivers === refusedField) {
      this.#admits(
        textAt(message.toBytes, message.toStart, message.toLength),
        textAt(message.replyBytes, message.replyStart, message.replyLength),
      );
      return 0;
    }
    return receivers;
  }

  forward(
    row: number,
    account: number,
    origin: SlotIndex,
    subject: string,
    reply: string,
    via: SlotIndex,
  ): number {
    if (!this.#admits(subject, reply)) {
      return 0;
    }
    const subjectText = this.#stage.text(subject);
    const replyText = this.#stage.text(reply);
    return this.#exports.forward(
      row,
      account | 0,
      origin,
      subjectText.start | 0,
      subjectText.length,
      replyText.start | 0,
      replyText.length,
      via,
    );
  }

  sendNoResponders(slot: SlotIndex, reply: string, subject: string): void {
    if (!this.#admits(subject, reply)) {
      return;
    }
    const replyText = this.#stage.text(reply);
    const subjectText = this.#stage.text(subject);
    this.#exports.sendNoResponders(
      slot,
      replyText.start | 0,
      replyText.length,
      subjectText.start | 0,
      subjectText.length,
    );
    this.#stage.clear();
  }

  #admits(subject: string, reply: string): boolean {
    return this.#guard.admits(subject) && this.#guard.admits(reply);
  }
}
