// Publishes copies of all accounts' API requests and replies in the system account, so that tools
// can watch them as if the API were a service of that account. The copies are never executed.

import { type ClientInfo, requestInfoHeader } from "../../broker/imports/request-info.ts";
import { goJson } from "../../formats/go-json.ts";
import { headerBlock } from "../../protocol/headers.ts";
import type { AccountClient } from "../client/account-client.ts";

const copySubject = /^_R_\.\w{22}\.\d+$/;

export class ApiWatch {
  readonly #accountClient: AccountClient;
  readonly #hasWatchers: () => boolean;
  /** The prefix of the subjects on which replies are copied. */
  readonly #prefix: string;
  #copies = 0;

  /** `id` must be unique to this server. */
  constructor(accountClient: AccountClient, hasWatchers: () => boolean, id: string) {
    this.#accountClient = accountClient;
    this.#hasWatchers = hasWatchers;
    this.#prefix = `_R_.${id}.`;
  }

  get isOn(): boolean {
    return this.#hasWatchers();
  }

  /** Publishes a copy of the request. Returns the subject for the copy of its reply. */
  copyRequest(subject: string, body: string, client: ClientInfo | null): string {
    this.#copies++;
    const reply = `${this.#prefix}${this.#copies}`;
    const headers = headerBlock([[requestInfoHeader, goJson(client)]]);
    this.#accountClient.publish(subject, body, { reply, headers });
    return reply;
  }

  copyReply(subject: string, json: string): void {
    if (this.#accountClient.hasInterest(subject)) {
      this.#accountClient.publish(subject, json);
    }
  }

  /**
   * The API's own subscription receives the copies that this or another server publishes; they must
   * not be executed.
   */
  isCopy(reply: string): boolean {
    return reply.startsWith(this.#prefix) || copySubject.test(reply);
  }
}
