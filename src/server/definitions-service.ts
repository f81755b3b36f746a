// Creates the streams and consumers of the server's definitions at startup. A standalone server
// does so before it accepts clients. A member of a cluster does so in the background, because its
// routes and its readiness must not wait for a quorum.

import { globalAccountName } from "../accounts/account-registry.ts";
import { backoffMillis } from "../base/backoff.ts";
import { accepted, refused } from "../base/result.ts";
import { StartError } from "../base/start-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { createMissing, type Unfinished } from "../definitions/create-missing.ts";
import type { AccountDefinitions, Definition } from "../definitions/definition.ts";
import type { Requester } from "../definitions/reconciler.ts";
import type { Engine } from "../jetstream/public/engine.ts";
import type { Pending, ServerParts, Service, ServiceStatus } from "./service.ts";

const firstRetryMillis = 100;
const maxRetryMillis = 30_000;
const quorumPollMillis = 100;

export interface DefinitionsDeps extends ServerParts {
  readonly jetStream: { readonly engine: Engine | null; status(): ServiceStatus };
}

export class DefinitionsService implements Service {
  /** Why definitions are missing. It is complete when `whenDone` has resolved. */
  readonly errors: string[] = [];
  /** Why the last attempt must be repeated; empty if there was none. */
  retried: readonly string[] = [];
  whenDone: Promise<void> = Promise.resolve();
  readonly #deps: DefinitionsDeps;
  readonly #definitions: AccountDefinitions;
  /** Ends the pending requests and pauses. */
  readonly #cancellations: Set<() => void> = new Set();
  #isStopped = false;

  /** Throws StartError if this server cannot use definitions. */
  constructor(deps: DefinitionsDeps, definitions: AccountDefinitions) {
    this.#deps = deps;
    this.#definitions = definitions;
    const obstacle = this.#obstacle();
    if (obstacle !== null) {
      throw new StartError("definitions", obstacle);
    }
  }

  get #accountName(): string {
    return this.#definitions.account ?? globalAccountName;
  }

  #obstacle(): string | null {
    const { options, accounts } = this.#deps;
    if (options.operatorMode !== null) {
      return 'a server in operator mode cannot load definitions: use "midge apply" with the credentials of a user';
    }
    if (!options.jetStream.isEnabled) {
      return "definitions need JetStream: start the server with -js";
    }
    return accounts.find(this.#accountName) === null
      ? `the definitions are for the account ${JSON.stringify(this.#accountName)}, which the configuration does not have`
      : null;
  }

  start(): Pending {
    const isStandalone = this.#deps.jetStream.engine?.cluster === null;
    this.whenDone = this.#create(isStandalone);
    return isStandalone ? this.whenDone : null;
  }

  drain(): void {
    this.stop();
  }

  leave(): void {
    this.stop();
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancellations) {
      cancel();
    }
  }

  /** Only unfinished definitions are repeated, so that a retry does not undo a user's deletion. */
  async #create(isStandalone: boolean): Promise<void> {
    const { log } = this.#deps.host;
    const client: Requester = { request: (request) => this.#request(request) };
    let remaining: readonly Definition[] = this.#definitions.assets;
    for (let attempt = 0; remaining.length > 0; attempt++) {
      while (!isStandalone && !this.#hasQuorum && !this.#isStopped) {
        await this.#pause(quorumPollMillis);
      }
      const unfinished = await createMissing(client, remaining, log);
      if (this.#isStopped) {
        return;
      }
      const isRetried = ({ isTemporary }: Unfinished): boolean => isTemporary && !isStandalone;
      for (const { message } of unfinished.filter((one) => !isRetried(one))) {
        this.errors.push(`${message}${this.#advice(message)}`);
        log.error(`Definitions: ${this.errors.at(-1)}`);
      }
      remaining = unfinished.filter(isRetried).map(({ definition }) => definition);
      this.#noteRetried(unfinished.filter(isRetried).map(({ message }) => message));
      if (remaining.length > 0) {
        await this.#pause(backoffMillis(firstRetryMillis, maxRetryMillis, attempt));
      }
    }
  }

  #noteRetried(messages: readonly string[]): void {
    const logged = new Set(this.retried);
    for (const message of messages.filter((one) => !logged.has(one))) {
      this.#deps.host.log.warn(`Definitions: ${message} (retrying)`);
    }
    this.retried = messages;
  }

  /** With accounts in the configuration, the global account has no JetStream. */
  #advice(message: string): string {
    return this.#definitions.account === null && message.endsWith("not enabled for account")
      ? ' (set "account" in the definitions)'
      : "";
  }

  /** A pending import of nats-server's streams must also finish first. */
  get #hasQuorum(): boolean {
    const { jetStream } = this.#deps;
    const status = jetStream.engine?.context.cluster?.status;
    return jetStream.status().notReady === null && status?.problem() === null;
  }

  #pause(millis: number): Promise<unknown> {
    return this.#cancellable((done) => this.#deps.host.timers.after(millis, () => done(null)));
  }

  async #request({
    subject,
    payload,
    timeoutMillis,
  }: Parameters<Requester["request"]>[0]): ReturnType<Requester["request"]> {
    const { broker, accounts } = this.#deps;
    const account = accounts.find(this.#accountName);
    const text =
      account &&
      (await this.#cancellable((done) =>
        broker
          .internalClient(account)
          .request(subject, payload, timeoutMillis, (reply) => done(reply?.bodyText() ?? null)),
      ));
    return text
      ? accepted([{ status: 0, headers: [], payload: utf8Bytes(text) }])
      : refused("JetStream did not respond");
  }

  /** Resolves with null if the server stops first. */
  async #cancellable(
    begin: (done: (text: string | null) => void) => Disposable,
  ): Promise<string | null> {
    if (this.#isStopped) {
      return null;
    }
    const { promise, resolve } = Promise.withResolvers<string | null>();
    const cancel = (): void => resolve(null);
    using _pending = begin(resolve);
    this.#cancellations.add(cancel);
    return await promise.finally(() => this.#cancellations.delete(cancel));
  }
}
