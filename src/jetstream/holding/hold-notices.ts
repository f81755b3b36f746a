// Exchanges the notices about stream leaders between the servers of a cluster or supercluster, in the system account.
//
//   leader                                 every server, the leader's own included
//   serves the stream      -- leading -->  forwards what it holds
//   wants to hand over     -- leaving -->  holds the stream's messages
//                         <-- holding --   after all earlier messages have arrived
//   has replied to all     -- left ----->  has nothing to make up for
//   or stopped too early   -- deposed -->  holds, confirms with "holding", and makes up for what is lost
//                         <-- wanted ---   repeated while it holds

import type { InternalClient } from "../../broker/internal-client.ts";
import type { Timers } from "../../ports/timers.ts";
import { type Codec, decode, encode, list, number, record, text, variants } from "../codec.ts";
import { type HeldStream, heldStreamCodec } from "./held-stream.ts";

const maxNoticesPerMessage = 256;

export interface Sender {
  readonly id: string;
  readonly cluster: string;
}

/** `tenure` counts the times that the sender has begun to lead a stream. `round` pairs "holding" with its request. `id` is that of a stream. */
export type Notice =
  | { readonly kind: "leading"; readonly stream: HeldStream; readonly tenure: number }
  | {
      readonly kind: "leaving";
      readonly stream: HeldStream;
      readonly tenure: number;
      readonly round: number;
    }
  /** The leader has stopped without a complete handover. */
  | { readonly kind: "deposed"; readonly id: string; readonly round: number }
  | { readonly kind: "holding"; readonly id: string; readonly round: number }
  | { readonly kind: "left"; readonly id: string; readonly tenure: number }
  /** The stream was deleted, or its messages cannot be held. */
  | { readonly kind: "gone"; readonly id: string }
  | { readonly kind: "wanted"; readonly id: string };

export const senderCodec: Codec<Sender> = record<Sender>({ id: text(/^[\w-]+$/), cluster: text() });

interface Channel<Kind> {
  /** Followed by a server id. */
  readonly prefix: string;
  readonly codec: Codec<{ readonly from: Sender; readonly notices: readonly Kind[] }>;
}

export function channelOf<Kind>(prefix: string, notice: Codec<Kind>): Channel<Kind> {
  return { prefix, codec: record({ from: senderCodec, notices: list(notice) }) };
}

/** Leaf node links do not carry these subjects. */
export const meshChannel: Channel<Notice> = channelOf(
  "$MIDGE.HOLD.",
  variants<Notice>({
    leading: [0, { stream: heldStreamCodec, tenure: number }],
    leaving: [1, { stream: heldStreamCodec, tenure: number, round: number }],
    holding: [2, { id: text(), round: number }],
    left: [3, { id: text(), tenure: number }],
    gone: [4, { id: text() }],
    wanted: [5, { id: text() }],
    deposed: [6, { id: text(), round: number }],
  }),
);

export interface NoticeListener<Kind = Notice> {
  onNotices(from: Sender, notices: readonly Kind[]): void;
  onJoined(server: string): void;
  onLost(server: string): void;
}

export class HoldNotices<Kind = Notice> implements Disposable {
  /** The ids of the other servers that can be reached. */
  readonly servers: Set<string> = new Set();
  readonly #timers: Timers;
  readonly #self: () => Sender;
  readonly #channel: Channel<Kind>;
  readonly #listener: NoticeListener<Kind>;
  readonly #resources: DisposableStack = new DisposableStack();
  /** The notices of this turn, by server. */
  readonly #unsent: Map<string, Kind[]> = new Map();
  #client: InternalClient | null = null;
  #isSubscribed = false;

  constructor(
    timers: Timers,
    self: () => Sender,
    channel: Channel<Kind>,
    listener: NoticeListener<Kind>,
  ) {
    this.#channel = channel;
    this.#timers = timers;
    this.#self = self;
    this.#listener = listener;
  }

  /** Without this call, notices reach only this server. */
  watch(systemClient: InternalClient): void {
    const { prefix } = this.#channel;
    const own = prefix + this.#self().id;
    this.#client = systemClient;
    this.#resources.use(
      systemClient.watchInterest(({ subject, isIncomplete }) => {
        if (isIncomplete) {
          for (const server of this.servers) {
            this.#review(server);
          }
        } else if (subject.startsWith(prefix) && subject !== own) {
          this.#review(subject.slice(prefix.length));
        }
      }),
    );
  }

  /** Makes this server known to the others. Call it after `watch`. */
  subscribe(): void {
    if (this.#client !== null && !this.#isSubscribed) {
      this.#isSubscribed = true;
      const own = this.#channel.prefix + this.#self().id;
      this.#resources.use(
        this.#client.subscribe(own, { deliver: ({ body }) => this.#receive(body) }),
      );
    }
  }

  #receive(body: Uint8Array): void {
    const message = decode(this.#channel.codec, body);
    if (message !== null) {
      this.#listener.onNotices(message.from, message.notices);
    }
  }

  #review(server: string): void {
    const isThere = this.#client?.hasListener(this.#channel.prefix + server) === true;
    if (isThere && !this.servers.has(server)) {
      this.servers.add(server);
      this.#listener.onJoined(server);
    } else if (!isThere && this.servers.delete(server)) {
      this.#listener.onLost(server);
    }
  }

  /** This server receives the notice before the call returns. */
  broadcast(notice: Kind): void {
    for (const server of this.servers) {
      this.send(server, notice);
    }
    this.send(this.#self().id, notice);
  }

  send(server: string, notice: Kind): void {
    const self = this.#self();
    if (server === self.id) {
      this.#listener.onNotices(self, [notice]);
      return;
    }
    if (this.#unsent.size === 0) {
      this.#timers.endOfTurn(() => this.#flush());
    }
    const notices = this.#unsent.get(server) ?? [];
    this.#unsent.set(server, notices);
    notices.push(notice);
  }

  #flush(): void {
    const { prefix, codec } = this.#channel;
    const from = this.#self();
    const unsent = [...this.#unsent];
    this.#unsent.clear();
    for (const [server, all] of unsent) {
      for (let at = 0; at < all.length; at += maxNoticesPerMessage) {
        const notices = all.slice(at, at + maxNoticesPerMessage);
        this.#client?.publish(prefix + server, encode(codec, { from, notices }));
      }
    }
  }

  [Symbol.dispose](): void {
    this.#client = null;
    this.#resources.dispose();
  }
}
