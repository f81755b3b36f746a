// Implements the bounded waits of a shutdown that every server needs, with or without links.

import type { OpenConnection } from "../broker/connection/connection-registry.ts";
import type { Host } from "../ports/host.ts";
import type { Pending, ServerParts } from "./service.ts";

const pollMillis = 5;
/** A stopping server waits this long for the messages that rate limits have delayed. */
const maxBacklogMillis = 2000;

/** Lifts the rate limits of these clients, and resolves when their backlogs are published. */
export function publishBacklogs(
  { broker, host }: ServerParts,
  clients: Iterable<OpenConnection>,
): Pending {
  const limited = [...clients].filter(({ connection }) => connection.limited !== null);
  for (const { connection } of limited) {
    broker.rates.lift(connection);
  }
  const isDone = (): boolean => !limited.some(({ connection }) => connection.limited?.hasBacklog);
  return isDone() ? null : until(host, isDone, maxBacklogMillis);
}

export async function until(
  { clock, timers }: Host,
  isDone: () => boolean,
  maxMillis: number,
): Promise<void> {
  const endMillis = clock.monotonicMillis() + maxMillis;
  while (!isDone() && clock.monotonicMillis() < endMillis) {
    await new Promise<void>((resolve) => timers.after(pollMillis, resolve));
  }
}
