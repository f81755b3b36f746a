// Encodes the notices that entry servers and former leaders send to a consumer's new leader. They
// go to its pull subject without a reply subject.

import { headerValue } from "../../../protocol/headers.ts";
import type { LastDelivery, UnsentDelivery } from "../../stream/receiver-state.ts";
import { headerOf, type ResumeMessage, termHeader, termOf } from "./resumed-pull.ts";

const deliveryHeader = "Midge-Last-Delivery";
/** `<stream sequence> <consumer sequence> <age in ms>` */
const deliveryValue = /^(\d{1,15}) (\d{1,15}) (\d{1,15})$/;
const endedHeader = "Midge-Ended-Pull";
const unsentHeader = "Midge-Unsent-Deliveries";
/** `<stream sequence>:<delivery count>` */
const unsentItem = /(\d{1,16}):(\d{1,10})/g;
const unsentPerMessage = 128;

/** `ack` is the end of the delivery's acknowledgement subject. */
export function lastDeliveryMessage(ack: string, ageMillis: number): ResumeMessage {
  const value = [...ack.split(".").slice(-4, -2), Math.ceil(ageMillis)].join(" ");
  return { reply: "", headers: headerOf(deliveryHeader, value), body: new Uint8Array(0) };
}

export function lastDeliveryOf(
  headers: Uint8Array,
  consumer: string,
  now: number,
): LastDelivery | null {
  const found = deliveryValue.exec(headerValue(headers, deliveryHeader) ?? "");
  const [, streamSequence = 0, consumerSequence = 0, ageMillis = 0] = found?.map(Number) ?? [];
  return (
    found && {
      kind: "delivery",
      consumer,
      streamSequence,
      consumerSequence,
      deliveredAt: now - ageMillis,
    }
  );
}

/** Encodes an entry server's notice that it has sent an imported request's final status. */
export function endedMessage(reply: string): ResumeMessage {
  return { reply: "", headers: headerOf(endedHeader, reply), body: new Uint8Array(0) };
}

export function endedReplyOf(headers: Uint8Array): string | null {
  return headerValue(headers, endedHeader);
}

/**
 * Encodes the deliveries that the leader of `term` recorded but had not sent when it stepped down.
 */
export function unsentMessages(
  term: number,
  unsent: readonly UnsentDelivery[],
): readonly ResumeMessage[] {
  return Array.from({ length: Math.ceil(unsent.length / unsentPerMessage) }, (_, at) => {
    const items = unsent
      .slice(at * unsentPerMessage, (at + 1) * unsentPerMessage)
      .map(({ sequence, deliveries }) => `${sequence}:${deliveries}`);
    const headers = headerOf(unsentHeader, items.join(" "), `${termHeader}: ${term}\r\n`);
    return { reply: "", headers, body: new Uint8Array(0) };
  });
}

/** Decodes unsent deliveries. Returns none unless the notice is from the leader of `term`. */
export function unsentOf(headers: Uint8Array, term: number): readonly UnsentDelivery[] {
  const value = termOf(headers) === term ? (headerValue(headers, unsentHeader) ?? "") : "";
  return [...value.matchAll(unsentItem).take(unsentPerMessage)].map(([, sequence, deliveries]) => ({
    sequence: Number(sequence),
    deliveries: Number(deliveries),
  }));
}
