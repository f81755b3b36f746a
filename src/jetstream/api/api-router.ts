// Accepts the API requests of all accounts, has each one dispatched to the server that executes it,
// and sends the reply.

import { apiRoutingLabel } from "../../base/load-cause.ts";
import { textAt } from "../../base/text.ts";
import {
  type ClientInfo,
  readClientInfo,
  requestInfoHeader,
} from "../../broker/imports/request-info.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { headerBlock, headerValue } from "../../protocol/headers.ts";
import { apiErrors } from "../api-error.ts";
import { decodeConsumerRequest } from "../consumer/config/consumer-config-json.ts";
import { ApiCall, auditSubject } from "./api-call.ts";
import type { ApiAccount, ApiContext } from "./api-context.ts";
import type { ApiExecutor } from "./api-executor.ts";
import { type Route, routeOf, routes, unknownRequest } from "./api-routes.ts";
import { domainSubjects, ownSubjects } from "./api-subjects.ts";
import { DelayedReplies } from "./delayed-replies.ts";
import { forwardBuckets, forwardPulls } from "./domain-subjects.ts";
import type {
  ApiOperation,
  DispatchResult,
  ExecutionResult,
  Reply,
  RequestDispatch,
  RoutedRequest,
} from "./request-dispatch.ts";

/** The system account has no streams or consumers, so the API can subscribe to everything there. */
const systemSubjects: readonly string[] = [">"];
/**
 * These cover the requests that every server of a cluster executes. They have wildcards, because a
 * hub closes the link of a leaf node that subscribes to a literal subject which the hub denies.
 */
const broadcastSubjects: readonly string[] = routes
  .filter(({ scope }) => scope === "each")
  .map(({ patternTokens: [first] }) => `${first}.>`);
const apiPrefix = "$JS.API.";
/**
 * Picks the server of a cluster that accepts a request. The fabric prefers the local member of the
 * server's own groups, so a request leaves its client's server only if that has no JetStream.
 */
const acceptQueue = "_midge_api_";
const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Built once and shared by all accounts. */
const ownPatterns: readonly string[] = ownSubjects.map((subject) => apiPrefix + subject);

type ApiRequest = RoutedRequest<ApiOperation>;

/**
 * The subscription that delivered a request: a standalone server's, or in a cluster one for
 * `broadcastSubjects` or the queue group's.
 */
type Delivery = "only" | "broadcast" | "queue";

/**
 * The cache of request info headers is emptied at this size, and leaves out longer header blocks.
 */
const maxCachedClients = 256;
const maxCachedHeaderBytes = 2048;

export class ApiRouter {
  readonly #context: ApiContext;
  readonly #executor: ApiExecutor;
  readonly #open: Map<ApiAccount, readonly Disposable[]> = new Map();
  /** The clients of recent relayed requests, by header block. */
  readonly #clients: Map<string, ClientInfo | null> = new Map();
  readonly #delayed: DelayedReplies;
  /** Null on a standalone server. */
  readonly #dispatch: RequestDispatch | null;

  constructor(context: ApiContext, executor: ApiExecutor, dispatch: RequestDispatch | null = null) {
    this.#context = context;
    this.#dispatch = dispatch;
    this.#executor = executor;
    this.#delayed = new DelayedReplies(context);
  }

  /** Subscribes to an account's API requests, including those under the domain prefix. */
  open(account: ApiAccount): void {
    this.close(account);
    const { domain, defaultDomains } = this.#context.settings;
    const { isSystem, accountClient } = account;
    // In a cluster, and on servers without JetStream, an import carries an account's requests into
    // the system account.
    const subscriptions = isSystem
      ? this.#listen(account, apiPrefix, 2, systemSubjects)
      : (this.#dispatch === null ? ownPatterns : []).map((pattern) =>
          accountClient.subscribeHere(pattern, {
            deliver: (message) => this.#accept(account, message, 2, "only"),
            loadLabel: apiRoutingLabel,
          }),
        );
    // An account without JetStream that defaults to this domain is served by a leaf node of the
    // same domain.
    if (domain !== "" && (account.isEnabled || defaultDomains?.[account.name] !== domain)) {
      const ofDomain = `$JS.${domain}.API.`;
      const subjects = isSystem ? systemSubjects : domainSubjects;
      subscriptions.push(...this.#listen(account, ofDomain, 3, subjects));
      if (!isSystem) {
        subscriptions.push(forwardPulls(this.#context, accountClient, ofDomain));
      }
      if (account.isEnabled) {
        subscriptions.push(...forwardBuckets(accountClient, ofDomain));
      }
    }
    this.#open.set(account, subscriptions);
  }

  /** `skipped` is the number of tokens in the prefix. */
  #listen(
    account: ApiAccount,
    prefix: string,
    skipped: number,
    subjects: readonly string[],
  ): Disposable[] {
    const inCluster: readonly Delivery[] = account.isSystem ? ["broadcast", "queue"] : ["queue"];
    const deliveries: readonly Delivery[] = this.#dispatch === null ? ["only"] : inCluster;
    return deliveries.flatMap((delivery) => {
      const deliver = (message: PassingMessage): void =>
        this.#accept(account, message, skipped, delivery);
      const queue = delivery === "queue" ? acceptQueue : undefined;
      return (delivery === "broadcast" ? broadcastSubjects : subjects).map((subject) =>
        account.accountClient.subscribe(
          prefix + subject,
          { deliver, loadLabel: apiRoutingLabel },
          queue,
        ),
      );
    });
  }

  /** Unsubscribes. Requests that were already accepted are still executed. */
  close(account: ApiAccount): void {
    for (const subscription of this.#open.get(account) ?? []) {
      subscription[Symbol.dispose]();
    }
    this.#open.delete(account);
  }

  #accept(account: ApiAccount, message: PassingMessage, skipped: number, delivery: Delivery): void {
    const { watch, requester } = this.#context;
    const { subject, reply } = message;
    if (account.isSystem && watch.isCopy(reply)) {
      return;
    }
    const headers = textAt(message.bytes, message.headerStart, message.headerLength);
    const relayed = account.isSystem ? this.#relayedFor(message, headers) : null;
    // A request that came through a service import is for the account that exports the service.
    const name = relayed === null ? account.name : String(relayed.svc ?? relayed.acc);
    const tokens = subject.split(".").slice(skipped);
    const route = routeOf(account.isSystem && name === account.name, tokens);
    if (route === unknownRequest || !this.#isAcceptedHere(route, relayed, delivery)) {
      return;
    }
    const { load } = this.#context.timers.scheduler;
    const span = load.nest(route.kind, load.current.client, null);
    const isClientWanted =
      this.#dispatch !== null ||
      route.isAnnounced ||
      watch.isOn ||
      account.accountClient.hasInterest(auditSubject);
    const { scope = "stream", isInfo = false } = route;
    const isIdempotent = isInfo || route.isIdempotent?.(tokens) === true;
    const defaultName = isIdempotent ? undefined : route.chooseName?.(this.#context);
    const request: ApiRequest = {
      scope,
      account: name,
      stream:
        tokens[route.patternTokens.findIndex((token) => token === "*" || token === ">")] ?? "",
      isReadOnly: isIdempotent || defaultName !== undefined,
      operation: {
        kind: "api",
        subject,
        skipped,
        text: message.bodyLength === 0 ? "" : decoder.decode(message.body),
        headers: headersToPassOn(headers, relayed),
        client: relayed ?? (isClientWanted ? requester(message, name) : null),
        isRelayed: relayed !== null,
        purged: 0,
        defaultName,
      },
    };
    const finish = (result: ExecutionResult): void => {
      if (result.kind === "reply" && reply !== "") {
        const options =
          result.headers.length === 0 ? undefined : { headers: headerBlock(result.headers) };
        account.accountClient.publish(reply, result.json, options);
      }
    };
    if (this.#dispatch === null || scope === "each") {
      this.#executor.execute(request, {
        isCurrent: () => true,
        finish,
        onAbandoned: () => undefined,
      });
    } else {
      this.#dispatch.send(request, (result) => this.#conclude(request, route, result, finish));
    }
    load.end(span);
  }

  /** A client's requests repeat the same header. */
  #relayedFor(message: PassingMessage, headers: string): ClientInfo | null {
    if (message.headerLength > maxCachedHeaderBytes) {
      return relayedFor(message);
    }
    let client = this.#clients.get(headers);
    if (client === undefined) {
      if (this.#clients.size >= maxCachedClients) {
        this.#clients.clear();
      }
      client = relayedFor(message);
      this.#clients.set(headers, client);
    }
    return client;
  }

  /** In a cluster, exactly one server accepts a request, unless all of them execute it. */
  #isAcceptedHere({ scope }: Route, relayed: ClientInfo | null, delivery: Delivery): boolean {
    const origin = typeof relayed?.server === "string" ? relayed.server : "";
    const isOwn = origin === this.#context.serverName;
    if (delivery === "only") {
      // A standalone server receives the requests of its own clients in their accounts.
      return !isOwn;
    }
    if (delivery === "broadcast") {
      return scope === "each";
    }
    return scope !== "each" && (isOwn || this.#dispatch?.acceptsOutsideQueue(origin) === false);
  }

  #conclude(
    request: ApiRequest,
    route: Route,
    result: DispatchResult,
    finish: (result: ExecutionResult) => void,
  ): void {
    if (result.kind === "reply") {
      this.#reply(request, route, result, finish);
      return;
    }
    if (result.kind === "none") {
      return;
    }
    // Watchers are shown a request only by the server that executes it.
    const operation = { ...request.operation, isRelayed: true };
    this.#executor.withAccount(request.account, (account) => {
      const call = new ApiCall(this.#context, account, route, operation, finish);
      if (result.kind === "offline") {
        refuseOffline(call, route);
      } else {
        call.refuse(apiErrors.clusterNotAvail);
      }
    });
  }

  #reply(
    { account: name, operation }: ApiRequest,
    { type }: Route,
    reply: Reply,
    finish: (result: ExecutionResult) => void,
  ): void {
    const account = this.#context.account(name)?.accountClient;
    const server = operation.client?.server;
    const clientServer =
      typeof server === "string" && server !== this.#context.serverName ? server : "";
    if (account === undefined) {
      finish(reply);
    } else {
      this.#delayed.delay({ type, json: reply.json, account, clientServer }, () => finish(reply));
    }
  }
}

/** Leaves out a block that has only the request info header, whose content is `relayed`. */
function headersToPassOn(block: string, relayed: ClientInfo | null): string {
  const secondLineEnd = block.indexOf("\n", block.indexOf("\n") + 1);
  return relayed !== null && secondLineEnd === block.length - "\n\r\n".length ? "" : block;
}

/** The original client of a relayed request, from its request info header; null if it has none. */
function relayedFor(message: PassingMessage): ClientInfo | null {
  const info = message.headerLength === 0 ? null : headerValue(message.headers, requestInfoHeader);
  const client = info === null ? null : readClientInfo(info);
  return client?.acc === undefined ? null : client;
}

/**
 * Rejects a request about a stream whose servers are all down. The Go client ends a watch or an
 * ordered subscription if its consumer cannot be created again, unless the error is 10008 or 10023.
 * nats-server sends 10023, because it cannot place the consumer.
 */
function refuseOffline(call: ApiCall, { type }: Route): void {
  if (type === "consumer_create") {
    const request = decodeConsumerRequest(call.text, call.context.settings);
    const isUpdate = request.ok && request.value.action === "update";
    call.refuseLater(isUpdate ? apiErrors.consumerOffline : apiErrors.insufficientResources);
  } else {
    call.refuseLater(
      type === "consumer_info" ? apiErrors.consumerOffline : apiErrors.streamOffline,
    );
  }
}
