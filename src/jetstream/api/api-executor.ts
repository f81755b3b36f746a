// Executes API requests on the server to which they were dispatched, once their account is
// available. It queues requests, so that a flood neither starves messages nor grows without limit.

import { omitEmpty } from "../../formats/go-json.ts";
import { apiErrors } from "../api-error.ts";
import { ApiCall } from "./api-call.ts";
import type { ApiAccount, ApiContext } from "./api-context.ts";
import { foreignRequest, routeOf } from "./api-routes.ts";
import { requestCause } from "./request-cause.ts";
import type { ApiOperation, Execution, RoutedRequest } from "./request-dispatch.ts";
import { SlowRequests } from "./slow-requests.ts";

const limitAdvisorySubject = "$JS.EVENT.ADVISORY.API.LIMIT_REACHED";
const limitAdvisoryType = "io.nats.jetstream.advisory.v1.api_limit_reached";

interface Waiting {
  readonly serve: () => void;
  readonly call: ApiCall;
}

export class ApiExecutor {
  readonly #context: ApiContext;
  readonly #isClustered: boolean;
  readonly #slow: SlowRequests;
  /** Requests that exceed a turn's budget wait for the next turn, after all clients' messages. */
  readonly #waiting: Waiting[] = [];
  readonly #waitingInfos: Waiting[] = [];
  /** Requests that wait for their account to be fetched or recovered. */
  #awaitingAccount = 0;
  #isRefusingForRecovery = false;

  constructor(context: ApiContext, isClustered: boolean) {
    this.#context = context;
    this.#isClustered = isClustered;
    this.#slow = new SlowRequests(context.clock, context.log);
  }

  execute(
    { account: name, stream, operation, isReadOnly }: RoutedRequest<ApiOperation>,
    execution: Execution,
  ): void {
    const { serverId, timers } = this.#context;
    const sender = timers.scheduler.load.current.client;
    this.withAccount(
      name,
      (account) => {
        const tokens = operation.subject.split(".").slice(operation.skipped);
        const route = account.name === name ? routeOf(account.isSystem, tokens) : foreignRequest;
        const call = new ApiCall(this.#context, account, route, operation, (result) =>
          execution.finish(result),
        );
        call.cause = requestCause(
          {
            serverId,
            account,
            kind: route.kind,
            stream: route.isSystem === undefined && route !== foreignRequest ? stream : "",
            relayedFor: operation.isRelayed || this.#isClustered ? operation.client : null,
          },
          sender,
        );
        call.isRepeatable = isReadOnly;
        call.isSuperseded = (): boolean => !execution.isCurrent();
        call.shouldYield = (): boolean =>
          operation.purged !== undefined && execution.isAwaited?.() === true;
        let hasBegun = false;
        execution.onAbandoned = (): void =>
          hasBegun ? call.refuse(apiErrors.clusterNotAvail) : call.decline();
        const serve = this.#slow.watch(call, () => {
          // Leadership may have moved while the request was queued.
          hasBegun = !call.isEnded && execution.isCurrent();
          if (hasBegun) {
            call.charged(() => route.serve(call));
          } else {
            call.decline();
          }
        });
        if (!this.#context.work.isSpent && !this.#hasBacklog) {
          serve();
        } else {
          this.#enqueue({ serve, call }, route.isInfo === true);
        }
      },
      () => execution.finish({ kind: "retry" }),
    );
  }

  /**
   * Fetches the account if necessary, and waits for its recovery. If the account does not exist,
   * the system account is used instead.
   */
  withAccount(
    name: string,
    use: (account: ApiAccount) => void,
    onClosed?: () => void,
    mayFetch = true,
  ): void {
    const { fetchAccount, settings, systemAccount } = this.#context;
    const own = this.#context.account(name);
    const mayWait = this.#awaitingAccount < settings.requestQueueLimit;
    const awaited = own === null ? mayWait && mayFetch && fetchAccount?.(name) : own.recovery;
    if (awaited && mayWait) {
      this.#awaitingAccount++;
      void awaited.then(() => {
        this.#awaitingAccount--;
        this.#isRefusingForRecovery = false;
        this.withAccount(name, use, onClosed, false);
      });
      return;
    }
    if (awaited && !this.#isRefusingForRecovery) {
      this.#isRefusingForRecovery = true;
      this.#context.log.warn(
        `JetStream API queue limit reached, dropping requests until account '${name}' is recovered`,
      );
    }
    const account = own ?? this.#context.account(systemAccount);
    if (account === null || awaited) {
      onClosed?.();
    } else {
      use(account);
    }
  }

  /** Executes queued requests until the turn's budget is spent. Returns whether any remain. */
  #serveQueued(): boolean {
    do {
      const next = this.#waiting.shift() ?? this.#waitingInfos.shift();
      next?.serve();
    } while (this.#hasBacklog && !this.#context.work.isSpent);
    return this.#hasBacklog;
  }

  get waiting(): { readonly requests: number; readonly infos: number } {
    return { requests: this.#waiting.length, infos: this.#waitingInfos.length };
  }

  get #hasBacklog(): boolean {
    return this.#waiting.length + this.#waitingInfos.length > 0;
  }

  /** Drops the whole queue when it reaches its limit. */
  #enqueue(waiting: Waiting, isInfo: boolean): void {
    const { settings, work, log, systemAdvisories, serverName } = this.#context;
    const queue = isInfo ? this.#waitingInfos : this.#waiting;
    if (!this.#hasBacklog) {
      work.add("API requests", () => this.#serveQueued());
    }
    queue.push(waiting);
    const dropped = queue.length;
    if (dropped < (isInfo ? settings.infoQueueLimit : settings.requestQueueLimit)) {
      return;
    }
    for (const { call } of queue.splice(0)) {
      call.drop();
    }
    const name = isInfo ? "JetStream API info queue" : "JetStream API queue";
    log.warn(`${name} limit reached, dropping ${dropped} requests`);
    const event = { server: serverName, domain: omitEmpty(settings.domain), dropped };
    systemAdvisories.send(limitAdvisorySubject, limitAdvisoryType, event);
  }
}
