// Describes a stream as every server must know it in order to hold its messages, even a server
// without JetStream.

import { listsOverlap } from "../../../subjects/pattern-lists.ts";
import { type Codec, configuredName, flag, list, record, text } from "../../codec.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import { type NamedStream, nameOf, type StreamName } from "../../stream/stream-name.ts";

export interface HeldStream extends StreamName {
  readonly subjects: readonly string[];
  /** Whether publishers get replies. */
  readonly acknowledges: boolean;
  readonly allowsDirect: boolean;
}

export const heldStreamCodec: Codec<HeldStream> = record<HeldStream>({
  domain: configuredName,
  account: configuredName,
  name: text(),
  subjects: list(text()),
  acknowledges: flag,
  allowsDirect: flag,
});

export interface ConfiguredStream extends NamedStream {
  readonly config: StreamConfig;
}

export function heldStreamOf(stream: ConfiguredStream): HeldStream {
  const { subjects, noAck, allowDirect } = stream.config;
  return { ...nameOf(stream), subjects, acknowledges: !noAck, allowsDirect: allowDirect };
}

export function haveSameSubjects(one: HeldStream, other: HeldStream): boolean {
  return one.subjects.join() === other.subjects.join();
}

/** Whether one publish could match both. */
export function overlap(one: HeldStream, other: Pick<HeldStream, "account" | "subjects">): boolean {
  return one.account === other.account && listsOverlap(one.subjects, other.subjects);
}

/**
 * Both forms of the acknowledgement subjects of all the stream's consumers
 * (consumer/ack/ack-subject.ts).
 */
export function ackPatternsOf({ domain, name }: StreamName): readonly string[] {
  return [`$JS.ACK.${name}.*.*.*.*.*.*`, `$JS.ACK.${domain || "_"}.*.${name}.*.*.*.*.*.>`];
}

export function pullPatternOf({ name }: StreamName): string {
  return `$JS.API.CONSUMER.MSG.NEXT.${name}.*`;
}

export function getPatternsOf({ domain, name }: StreamName): readonly string[] {
  const roots = domain === "" ? ["$JS"] : ["$JS", `$JS.${domain}`];
  return roots.flatMap((root) => [
    `${root}.API.DIRECT.GET.${name}`,
    `${root}.API.DIRECT.GET.${name}.>`,
  ]);
}
