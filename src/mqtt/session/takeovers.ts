// Delays a takeover until the older connection has logged in, and its input has been read. A client
// that publishes, disconnects and connects again at once would otherwise lose its last packets,
// because the new CONNECT can overtake them.

import type { InputProgress } from "../../broker/connection/input-progress.ts";
import type { Clock } from "../../ports/clock.ts";
import type { StreamClient } from "../store/stream-client.ts";
import type { OrderedLogin } from "./login-order.ts";

const pollMillis = 2;
/** A long wait is checked less often, because a whole fleet may wait during an outage. */
const pollShareOfWait = 0.1;
/** The sockets have been read after this many turns. */
const readingTurns = 2;

interface WaitingClient {
  readonly clientId: string;
  readonly session: OrderedLogin;
}

interface TakeoversDeps<Client> {
  readonly clock: Clock;
  readonly timers: Pick<StreamClient, "soon" | "after">;
  /** Returns the connection that has this client id now. */
  connectedClient(clientId: string): { watchInput(): InputProgress } | undefined;
  /** A new connection waits no longer than this for the one that it replaces. */
  maxDelayMillis(): number;
  onTurn(client: Client): void;
}

export class Takeovers<Client extends WaitingClient> {
  readonly #deps: TakeoversDeps<Client>;
  /** By client id: the waiting connections in order of arrival, each with its time of arrival. */
  readonly #waiting: Map<string, Map<Client, number>> = new Map();

  constructor(deps: TakeoversDeps<Client>) {
    this.#deps = deps;
  }

  get clients(): Client[] {
    return [...this.#waiting.values()].flatMap((line) => [...line.keys()]);
  }

  /** Calls `onTurn` when the client may have its id, which is at once if the id is free. */
  add(client: Client): void {
    const { clock, connectedClient, onTurn } = this.#deps;
    const { clientId } = client;
    const line = this.#waiting.get(clientId);
    const isFree = line === undefined && connectedClient(clientId) === undefined;
    if (isFree && !client.session.hasEarlierLogin) {
      onTurn(client);
      return;
    }
    const now = clock.monotonicMillis();
    this.#waiting.set(clientId, (line ?? new Map<Client, number>()).set(client, now));
    if (line === undefined) {
      this.#observe(clientId, connectedClient(clientId)?.watchInput());
    }
  }

  remove(client: Client): void {
    this.#waiting.get(client.clientId)?.delete(client);
  }

  #observe(clientId: string, input: InputProgress | undefined, turns = 0): void {
    if (turns === 0) {
      input?.mark();
    }
    if (turns > readingTurns) {
      this.#check(clientId, input);
    } else {
      this.#deps.timers.soon(() => this.#observe(clientId, input, turns + 1));
    }
  }

  #check(clientId: string, input: InputProgress | undefined): void {
    const { clock, timers, connectedClient, maxDelayMillis, onTurn } = this.#deps;
    const line = this.#waiting.get(clientId);
    const now = clock.monotonicMillis();
    const lateMillis = now - maxDelayMillis();
    const [client, since = 0] =
      line?.entries().find(([{ session }, at]) => !session.hasEarlierLogin || at <= lateMillis) ??
      [];
    if (!line?.size) {
      this.#waiting.delete(clientId);
    } else if (client === undefined || (input?.isBehind && since > lateMillis)) {
      const [oldest = now] = line.values();
      const millis = Math.min((now - oldest) * pollShareOfWait, oldest - lateMillis);
      timers.after(Math.max(pollMillis, Math.ceil(millis)), () => this.#observe(clientId, input));
    } else {
      this.remove(client);
      onTurn(client);
      if (line.size === 0) {
        this.#waiting.delete(clientId);
      } else {
        this.#observe(clientId, connectedClient(clientId)?.watchInput());
      }
    }
  }
}
