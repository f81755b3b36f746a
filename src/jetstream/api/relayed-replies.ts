// Delays the reply to an API request that this server relayed to another one, until the interest in
// the subjects that the reply names has arrived here. The replying server cannot know when that is:
// the interest may come from a third server.

import type { Account } from "../../accounts/account.ts";
import type { Broker } from "../../broker/broker.ts";
import type { ResponseGate } from "../../broker/imports/service-import-forwarder.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { Timers } from "../../ports/timers.ts";
import { DelayedReplies, lacksInterest } from "./delayed-replies.ts";

const decoder: TextDecoder = new TextDecoder();

/** The `type` of the API route, by the start of the request's subject. */
const routeTypes: readonly (readonly [prefix: string, type: string])[] = [
  ["$JS.API.STREAM.CREATE.", "stream_create"],
  ["$JS.API.STREAM.UPDATE.", "stream_update"],
  ["$JS.API.STREAM.RESTORE.", "stream_restore"],
  ["$JS.API.CONSUMER.CREATE.", "consumer_create"],
  ["$JS.API.CONSUMER.DURABLE.CREATE.", "consumer_create"],
];

export interface RelayedRepliesDeps {
  readonly broker: Pick<Broker, "internalClient">;
  readonly timers: Timers;
  /**
   * Whether the reply came from another server that advertises its JetStream interest to this one.
   */
  readonly bringsInterest: (origin: PassingMessage["origin"]) => boolean;
}

export class RelayedReplies implements ResponseGate {
  readonly #deps: RelayedRepliesDeps;
  readonly #delayed: DelayedReplies;

  constructor(deps: RelayedRepliesDeps) {
    this.#deps = deps;
    this.#delayed = new DelayedReplies({ timers: deps.timers });
  }

  delay(request: string, response: PassingMessage, requester: Account, reply: string): boolean {
    const { broker, bringsInterest } = this.#deps;
    const type = routeTypes.find(([prefix]) => request.startsWith(prefix))?.[1];
    if (type === undefined || !bringsInterest(response.origin)) {
      return false;
    }
    const account = broker.internalClient(requester);
    const delayed = { type, json: decoder.decode(response.body), account, clientServer: "" };
    if (!lacksInterest(delayed)) {
      return false;
    }
    const headers = response.headers.slice();
    this.#delayed.delay(delayed, () => {
      if (requester.isOpen) {
        account.publish(reply, delayed.json, { headers });
      }
    });
    return true;
  }
}
