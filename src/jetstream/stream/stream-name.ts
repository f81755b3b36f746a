// Names a stream across domains and accounts, and derives the key by which the fabric holds its
// messages.

import { fnvOfCodeUnits } from "../../base/fnv.ts";
import { holdRole, maxHoldKey } from "../../base/holds.ts";
import { bytesAsLatin1, storedName } from "../../base/latin1-text.ts";
import type { Subscriber } from "../../broker/subscriber.ts";

/** Identifies a stream among those that a supercluster can reach. */
export interface StreamName {
  readonly domain: string;
  readonly account: string;
  readonly name: string;
}

/** The parts of a stream from which its name is built. */
export interface NamedStream {
  readonly account: string;
  readonly name: string;
  readonly settings: { readonly domain: string };
}

export function nameOf({ account, name, settings }: NamedStream): StreamName {
  return { domain: settings.domain, account, name };
}

/** Servers exchange this id, so its bytes are the same in all releases. It is not for display. */
export function idOf({ domain, account, name }: StreamName): string {
  return `${storedName(domain)} ${storedName(account)} ${name}`;
}

/**
 * A hash of the stream's id. Two streams with one key matter only if a stream import brings one
 * message to both.
 */
export function holdKeyOf(stream: StreamName): number {
  return 1 + (fnvOfCodeUnits(bytesAsLatin1(idOf(stream))) % maxHoldKey);
}

/** Marks a subscriber as the stream's own, so that it skips what a gate holds for the stream. */
export function holdOf(stream: StreamName): NonNullable<Subscriber["holding"]> {
  return { role: holdRole.stream, key: holdKeyOf(stream) };
}
