// Keeps a stream's subscription interest after its leader has stopped without a handover, until the other servers hold its messages.
// They would answer "no responders" meanwhile. What the placeholder receives is dropped, and the sender makes up for it as after a
// crash.

import { holdRole } from "../../base/holds.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { ackPatternsOf, type HeldStream, pullPatternOf } from "./held-stream.ts";
import { failPublish } from "./refusals.ts";

export function openPlaceholder(client: InternalClient, stream: HeldStream): Disposable {
  const subscriptions = new DisposableStack();
  // As an observer it is no responder on this server.
  const subscriber = {
    deliver: (): void => undefined,
    holding: { role: holdRole.observer, key: 0 },
  };
  for (const pattern of [...stream.subjects, ...ackPatternsOf(stream), pullPatternOf(stream)]) {
    subscriptions.use(client.subscribe(pattern, subscriber));
  }
  return subscriptions;
}

/** For a hub, whose servers make up for nothing: it fails the publishes that no gate with `key` has taken. */
export function openRefusingPlaceholder(
  client: InternalClient,
  stream: HeldStream,
  key: number,
): Disposable {
  const subscriptions = new DisposableStack();
  const subscriber = {
    deliver: ({ reply }: PassingMessage): unknown => failPublish(client, stream, reply),
    holding: { role: holdRole.stream, key },
  };
  for (const pattern of stream.subjects) {
    subscriptions.use(client.subscribe(pattern, subscriber));
  }
  return subscriptions;
}
