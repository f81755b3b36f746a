// Delays a takeover until the older connection's input has been read. A client that publishes, disconnects and connects again at
// once would otherwise lose its last packets, because the new CONNECT can overtake them.

import type { Clock } from "../../ports/clock.ts";
import type { StreamClient } from "../store/stream-client.ts";

/** A new connection waits no longer than this for the one that it replaces. */
export const maxTakeoverDelayMillis = 100;
const pollMillis = 2;
/** The older connection has read what was waiting in its socket after this many turns without a pause. */
const readingTurns = 2;

export interface TakeoversDeps<Client> {
  readonly clock: Clock;
  readonly timers: Pick<StreamClient, "soon" | "after">;
  /** Returns the connection that has this client id now. */
  holderOf(clientId: string): { readonly isHeld: boolean } | undefined;
  onTurn(client: Client): void;
}

export class Takeovers<Client extends { readonly clientId: string }> {
  readonly #deps: TakeoversDeps<Client>;
  /** By client id: the waiting connections in order of arrival, each with its deadline. */
  readonly #waiting: Map<string, Map<Client, number>> = new Map();

  constructor(deps: TakeoversDeps<Client>) {
    this.#deps = deps;
  }

  get clients(): Client[] {
    return [...this.#waiting.values()].flatMap((line) => [...line.keys()]);
  }

  /** Calls `onTurn` when the client may have its id, which is at once if the id is free. */
  add(client: Client): void {
    const { clock, timers, holderOf, onTurn } = this.#deps;
    const { clientId } = client;
    const line = this.#waiting.get(clientId);
    if (line === undefined && holderOf(clientId) === undefined) {
      onTurn(client);
      return;
    }
    const deadline = clock.monotonicMillis() + maxTakeoverDelayMillis;
    this.#waiting.set(clientId, (line ?? new Map<Client, number>()).set(client, deadline));
    if (line === undefined) {
      timers.soon(() => this.#check(clientId, 0));
    }
  }

  remove(client: Client): void {
    this.#waiting.get(client.clientId)?.delete(client);
  }

  #check(clientId: string, turns: number): void {
    const { clock, timers, holderOf, onTurn } = this.#deps;
    const [client, deadline = 0] = this.#waiting.get(clientId)?.entries().next().value ?? [];
    const holder = holderOf(clientId);
    if (client === undefined) {
      this.#waiting.delete(clientId);
    } else if (holder?.isHeld && clock.monotonicMillis() < deadline) {
      timers.after(pollMillis, () => this.#check(clientId, 0));
    } else if (holder !== undefined && turns < readingTurns) {
      timers.soon(() => this.#check(clientId, turns + 1));
    } else {
      this.remove(client);
      onTurn(client);
      this.#check(clientId, 0);
    }
  }
}
