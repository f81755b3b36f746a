// Publishes copies of all accounts' API requests and replies in the system account, so that tools can watch them as if the API
// were a service of that account. The copies are never executed.

import { goJson } from "../../base/go-json.ts";
import { type ClientInfo, requestInfoHeader } from "../../broker/imports/request-info.ts";
import { headerBlock } from "../../protocol/headers.ts";
import type { AccountClient } from "../client/account-client.ts";

const shownReply = /^_R_\.\w{22}\.\d+$/;

export class ApiWatch {
  readonly #accountClient: AccountClient;
  readonly #hasWatchers: () => boolean;
  /** The prefix of the subjects on which replies are shown. */
  readonly #prefix: string;
  #shown = 0;

  /** `id` must be unique to this server. */
  constructor(accountClient: AccountClient, hasWatchers: () => boolean, id: string) {
    this.#accountClient = accountClient;
    this.#hasWatchers = hasWatchers;
    this.#prefix = `_R_.${id}.`;
  }

  get isOn(): boolean {
    return this.#hasWatchers();
  }

  /** Publishes a copy of the request. Returns the subject on which to show its reply. */
  showRequest(subject: string, body: string, client: ClientInfo | null): string {
    this.#shown++;
    const reply = `${this.#prefix}${this.#shown}`;
    const headers = headerBlock([[requestInfoHeader, goJson(client)]]);
    this.#accountClient.publish(subject, body, { reply, headers });
    return reply;
  }

  showAnswer(subject: string, json: string): void {
    this.#accountClient.publish(subject, json);
  }

  /** The API's own subscription receives the copies that this or another server shows; they must not be executed. */
  isShown(reply: string): boolean {
    return reply.startsWith(this.#prefix) || shownReply.test(reply);
  }
}
