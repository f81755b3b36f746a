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
import { applySafeUpdates, isReplicated, withOneReplica } from "../definitions/development.ts";
import type { Requester } from "../definitions/reconciler.ts";
import type { WantedStreams } from "../jetstream/public/status.ts";
import type { DefinitionsDelay } from "../monitor/server-view.ts";
import { type DelayDeps, delayOf } from "./definitions-delay.ts";
import type { Pending, ServerParts, Service } from "./service.ts";

const firstRetryMillis = 100;
const maxRetryMillis = 30_000;
const pollMillis = 100;
/** The short delays of every start are not reported. */
const pollsPerReport = 20;
const createPrefix = "$JS.API.STREAM.CREATE.";
const notEnabled = "JetStream not enabled for account";

export interface DefinitionsDeps extends ServerParts, DelayDeps {}

export class DefinitionsService implements Service {
  /** Why definitions are missing. It is complete when `whenDone` has resolved. */
  readonly errors: string[] = [];
  /** What `midge dev` has updated, has left unchanged, or has defined differently from the file. */
  notices: readonly string[] = [];
  whenDone: Promise<void> = Promise.resolve();
  readonly #deps: DefinitionsDeps;
  readonly #definitions: AccountDefinitions;
  readonly #wanted: WantedStreams;
  /** Ends the pending requests and pauses. */
  readonly #cancellations: Set<() => void> = new Set();
  /** Why the last attempt must be repeated; empty if there was none. */
  #retried: readonly string[] = [];
  /** The delay that was logged last, until it ends. */
  #delay: DefinitionsDelay | null = null;
  #isStandalone = false;
  #isStopped = false;

  /** Throws StartError if this server cannot use definitions. */
  constructor(deps: DefinitionsDeps, definitions: AccountDefinitions) {
    this.#deps = deps;
    this.#definitions = definitions;
    this.#wanted = { account: this.#accountName, names: streamNamesOf(definitions.assets) };
    const obstacle = this.#obstacle();
    if (obstacle !== null) {
      throw new StartError("definitions", obstacle);
    }
  }

  /** Why the creation is still in progress, with the current reason first. */
  get delays(): readonly DefinitionsDelay[] {
    const advice = "the server keeps trying; its log lists every definition that is missing";
    const retried = this.#retried.map((problem) => ({ problem, advice }));
    return this.#delay === null ? retried : [this.#delay, ...retried];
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
    this.#isStandalone = this.#deps.jetStream.engine?.cluster === null;
    this.whenDone = this.#create();
    return this.#isStandalone ? this.whenDone : null;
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
  async #create(): Promise<void> {
    const { log } = this.#deps.host;
    const client: Requester = {
      request: (request) => this.#request(request),
      pause: (millis) => this.#pause(millis),
    };
    for (const error of this.#definitions.skipped) {
      this.#fail(`skipped an entry: ${error}`);
    }
    let remaining: readonly Definition[] = this.#definitions.assets;
    if (this.#isStandalone && this.#deps.options.isDevelopment === true) {
      const replicated = remaining.filter(isReplicated).map(({ label }) => label);
      remaining = remaining.map(withOneReplica);
      this.notices = [
        ...(replicated.length === 0 ? [] : [`using one replica for ${replicated.join(", ")}`]),
        ...(await applySafeUpdates(client, remaining)),
      ];
    }
    for (let attempt = 0; remaining.length > 0; attempt++) {
      await this.#waitUntilKnown(streamNamesOf(remaining));
      const unfinished = await createMissing(client, remaining, this.#definitions.assets, log);
      if (this.#isStopped) {
        return;
      }
      const retried = unfinished.filter((one) => this.#isRetried(one));
      for (const { message } of unfinished.filter((one) => !this.#isRetried(one))) {
        this.#fail(`${message}${this.#advice(message)}`);
      }
      remaining = retried.map(({ definition }) => definition);
      this.#noteRetried(retried.filter(({ isRace }) => attempt > 0 || !isRace));
      if (remaining.length > 0) {
        await this.#pause(backoffMillis(firstRetryMillis, maxRetryMillis, attempt));
      }
    }
  }

  #fail(message: string): void {
    this.errors.push(message);
    this.#deps.host.log.error(`Definitions: ${message}`);
  }

  /**
   * Across a leaf node link, another server may yet serve an account that has no JetStream here.
   */
  #isRetried({ isTemporary, message }: Unfinished): boolean {
    const lacksAccount = this.#advice(message) !== "" && this.#deps.options.leafnodes === null;
    return isTemporary && !this.#isStandalone && !lacksAccount;
  }

  #noteRetried(retried: readonly Unfinished[]): void {
    const logged = new Set(this.#retried);
    this.#retried = retried.map(({ message }) => `${message}${this.#advice(message)}`);
    for (const message of this.#retried.filter((one) => !logged.has(one))) {
      this.#deps.host.log.warn(`Definitions: ${message} (retrying)`);
    }
  }

  /** With accounts in the configuration, the global account has no JetStream. */
  #advice(message: string): string {
    return this.#definitions.account === null && message.endsWith(notEnabled)
      ? ' (set "account" in the definitions)'
      : "";
  }

  /** Resolves when it is known whether these streams exist, or when the server stops. */
  async #waitUntilKnown(names: readonly string[]): Promise<void> {
    for (let polls = 0; !this.#isStandalone && !this.#isStopped; polls++) {
      const delay = delayOf(this.#deps, this.#wanted, names);
      if (delay === null) {
        break;
      }
      if (polls > 0 && polls % pollsPerReport === 0 && delay.problem !== this.#delay?.problem) {
        this.#delay = delay;
        this.#deps.host.log.notice(`Definitions: ${delay.problem} (${delay.advice})`);
      }
      await this.#pause(pollMillis);
    }
    this.#delay = null;
  }

  #pause(millis: number): Promise<unknown> {
    return this.#cancellable((done) => this.#deps.host.timers.after(millis, () => done(null)));
  }

  async #request({
    subject,
    payload,
    timeoutMillis,
  }: Parameters<Requester["request"]>[0]): ReturnType<Requester["request"]> {
    const { broker, accounts, jetStream } = this.#deps;
    if (subject.startsWith(createPrefix)) {
      // A server that has the stream may have connected since the attempt began.
      await this.#waitUntilKnown([subject.slice(createPrefix.length)]);
    }
    const account = accounts.find(this.#accountName);
    const text =
      account &&
      (await this.#cancellable((done) =>
        broker
          .internalClient(account)
          .request(subject, payload, timeoutMillis, (reply) => done(reply?.bodyText() ?? null)),
      ));
    if (text) {
      return accepted([{ status: 0, headers: [], payload: utf8Bytes(text) }]);
    }
    // In a cluster, no server subscribes to the API in an account without JetStream.
    const isDisabled = jetStream.engine?.account(this.#accountName)?.isEnabled === false;
    return refused(isDisabled ? notEnabled : "JetStream did not respond");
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

function streamNamesOf(definitions: readonly Definition[]): readonly string[] {
  return definitions.filter(({ consumer }) => consumer === null).map(({ stream }) => stream);
}
