// Gets each request executed by exactly one server of the cluster. The server that accepted a
// request owns it until it has a result: it offers the request to one server at a time, and to
// another one only after that server has declined it. A server that declines keeps nothing, so no
// request runs long after its client has received an error, and only an idempotent one can run
// twice.

import { assert } from "../../base/assert.ts";
import { bytesAsLatin1, textOfLatin1 } from "../../base/latin1-text.ts";
import { apiRoutingLabel } from "../../base/load-cause.ts";
import { Timer } from "../../base/timer.ts";
import { isClientInfo } from "../../broker/imports/request-info.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import {
  type DispatchResult,
  type Execution,
  fixedPeerOf,
  type Remainder,
  type RequestDispatch,
  type RoutedRequest,
} from "../api/request-dispatch.ts";
import {
  apiElectionWaitMillis,
  apiFormerLeaderMillis,
  apiLeaderWaitMillis,
  apiSilentWaitMillis,
  failoverTravelMillis,
  maxStopApiMillis,
  stoppedServerMillis,
} from "../failover/timing.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { RequestPauses } from "./request-pauses.ts";
import type { RequestRouting } from "./request-routing.ts";

/** Followed by a peer id. The subscription shows that the server takes offers. */
const peerPrefix = "$MIDGE.API.PEER.";
/**
 * Followed by a hash of domain and server name. Nothing is published here. Releases up to 2.0.0
 * subscribe to advertise that they accept their own clients' requests outside the queue group.
 */
const ownerPrefix = "$MIDGE.API.OWNER.";
/** A change that is committed is waited for longer: the stream may have to be copied first. */
const confirmWaitMillis = 10_000;
/**
 * After this long without a response from a live server, the request or the response is taken to be
 * lost.
 */
const responseWaitMillis = 120_000;
/** No request is late before this, which saves looking up its stream. */
const minTimeoutMillis = Math.min(confirmWaitMillis, apiElectionWaitMillis, apiLeaderWaitMillis);
const minRetryMillis = 2;
const maxRetryMillis = 50;
const watchMillis = 50;
/**
 * A pass over many requests is followed by a longer pause, so that the server has time to serve
 * them.
 */
const pauseMillisPerRequest = 0.01;
const maxRequests = 20_000;
const maxRequestBytes = 64 * 1024 * 1024;

export interface ClusterDispatchDeps extends ControlDeps {
  readonly self: PeerId;
  /** Unique to this process, so that a response to an earlier process is never matched. */
  readonly serverId: string;
  /** A subject token for a server name in this JetStream domain. */
  readonly tokenOf: (serverName: string) => string;
  readonly routing: RequestRouting;
  readonly pauses: RequestPauses;
  readonly execute: (request: RoutedRequest, execution: Execution) => void;
}

/** `leader` is the server to try next, if the declining server knows one. */
type Response =
  | DispatchResult
  | {
      readonly kind: "retry";
      readonly leader?: PeerId | undefined;
      readonly remainder?: Remainder;
    };

interface Owned {
  request: RoutedRequest;
  readonly onResult: (result: DispatchResult) => void;
  sinceMillis: number;
  attempts: number;
  hasBeenLate: boolean;
}

interface Running {
  readonly request: RoutedRequest;
  readonly epoch: string;
  readonly execution: Execution;
  readonly finish: (response: Response) => void;
  currentMillis: number;
}

export class ClusterDispatch implements RequestDispatch, Disposable {
  readonly #deps: ClusterDispatchDeps;
  readonly #subscription: Disposable;
  /** Declined, or without a destination; in order of arrival. */
  readonly #waiting: Owned[] = [];
  /** Offered to another server, by attempt id. */
  readonly #offered: Map<string, { owned: Owned; peer: PeerId; isRedirected: boolean }> = new Map();
  readonly #running: Set<Running> = new Set();
  /**
   * The servers that have announced their stop while their subscription interest remains, with the
   * time of that.
   */
  readonly #stopped: Map<PeerId, number> = new Map();
  readonly #retryTimer = new Timer();
  readonly #watchTimer = new Timer();
  #requests = 0;
  #requestBytes = 0;
  #lastAttempt = 0;
  #phase: "closed" | "serving" | "retiring" = "closed";
  #isDisposed = false;

  constructor(deps: ClusterDispatchDeps) {
    this.#deps = deps;
    this.#subscription = deps.systemClient.subscribe(peerPrefix + deps.self, {
      deliver: (message) => this.#receive(message.bodyText()),
      loadLabel: apiRoutingLabel,
    });
  }

  /** Call when the API's subscriptions exist. Until then this server declines all requests. */
  start(): void {
    this.#phase = "serving";
  }

  /**
   * Leaves further requests to other servers. The result says whether to keep waiting for the
   * requests that this server has.
   */
  retire(): () => boolean {
    this.#phase = this.#phase === "serving" ? "retiring" : "closed";
    const { clock } = this.#deps;
    const endMillis = clock.monotonicMillis() + maxStopApiMillis;
    return () => this.#requests + this.#running.size > 0 && clock.monotonicMillis() < endMillis;
  }

  /**
   * Fails the requests that this server still owns, and declines the offers that are on their way
   * to it.
   */
  [Symbol.dispose](): void {
    this.#isDisposed = true;
    for (const peer of this.#running.size === 0 ? this.#deps.linked() : []) {
      this.#post(peer, { stopped: this.#deps.self });
    }
    this.#subscription[Symbol.dispose]();
    this.#retryTimer.close();
    this.#watchTimer.close();
    const owned = [...this.#waiting.splice(0), ...this.#offered.values().map((one) => one.owned)];
    this.#offered.clear();
    for (const one of owned) {
      this.#finish(one, { kind: "unavailable" });
    }
  }

  acceptsOutsideQueue(serverName: string): boolean {
    const { systemClient, tokenOf } = this.#deps;
    return systemClient.hasListener(ownerPrefix + tokenOf(serverName));
  }

  // --- as the owner of a request

  send(request: RoutedRequest, onResult: (result: DispatchResult) => void): void {
    if (this.#isDisposed || this.#requests >= maxRequests || this.#requestBytes > maxRequestBytes) {
      onResult({ kind: "unavailable" });
      return;
    }
    this.#requests++;
    this.#requestBytes += sizeOf(request);
    const sinceMillis = this.#deps.clock.monotonicMillis();
    this.#attempt({ request, onResult, sinceMillis, attempts: 0, hasBeenLate: false });
  }

  /** Leadership or assignments changed, so waiting requests may have a destination now. */
  retryNow(): void {
    this.#retryTimer.stop();
    for (const owned of this.#waiting.splice(0)) {
      this.#attempt(owned);
    }
  }

  #attempt(owned: Owned): void {
    const isLate = this.#isLate(owned);
    const destination = this.#deps.routing.destinationOf(owned.request, isLate);
    const suspect = isLate ? this.#takeSuspect(owned) : undefined;
    if (suspect !== undefined) {
      this.#offer(owned, suspect, true);
    } else if (destination.kind === "here") {
      this.#run(owned.request, destination.epoch, isLate, (response) =>
        this.#settle(owned, response),
      );
    } else if (destination.kind === "peers") {
      const current = destination.peers.filter((one) => this.#takesOffers(one));
      const peer = current[owned.attempts++ % current.length];
      if (peer === undefined) {
        this.#settle(owned, { kind: "retry" });
      } else {
        this.#offer(owned, peer, false);
      }
    } else {
      this.#settle(owned, { kind: destination.kind === "wait" ? "retry" : destination.kind });
    }
  }

  /**
   * Before a request fails for lack of a leader, it is offered once to a replica that may give a
   * better reason.
   */
  #takeSuspect(owned: Owned): PeerId | undefined {
    if (owned.hasBeenLate || !isOfStream(owned.request)) {
      return undefined;
    }
    owned.hasBeenLate = true;
    return this.#deps.routing.suspectsOf(owned.request).find((one) => this.#takesOffers(one));
  }

  #offer(owned: Owned, peer: PeerId, isRedirected: boolean): void {
    const { self, serverId } = this.#deps;
    const id = `${serverId}.${++this.#lastAttempt}`;
    this.#offered.set(id, { owned, peer, isRedirected });
    this.#watch();
    this.#post(peer, {
      id,
      from: self,
      isLate: this.#isLate(owned),
      request: recoded(owned.request, bytesAsLatin1),
    });
  }

  #responded(id: string, response: Response): void {
    const offer = this.#offered.get(id);
    if (offer === undefined) {
      return;
    }
    this.#offered.delete(id);
    const { routing, self } = this.#deps;
    const { owned, peer, isRedirected } = offer;
    const leader = response.kind === "retry" && !isRedirected ? response.leader : undefined;
    if (response.kind === "reply") {
      routing.servedBy(owned.request, peer);
    }
    const isElsewhere = leader !== undefined && leader !== self && routing.isReachable(leader);
    if (isElsewhere && this.#takesOffers(leader)) {
      this.#offer(owned, leader, true);
    } else {
      this.#settle(owned, response);
    }
  }

  #settle(owned: Owned, response: Response): void {
    const { clock, timers } = this.#deps;
    if (response.kind === "retry" && response.remainder !== undefined) {
      this.#continueWith(owned, response.remainder);
    }
    const waited = clock.monotonicMillis() - owned.sinceMillis;
    if (response.kind !== "retry") {
      this.#finish(owned, response);
    } else if (fixedPeerOf(owned.request.operation) !== undefined) {
      this.#finish(owned, { kind: "unavailable" });
    } else if (this.#isDisposed || waited > this.#timeoutOf(owned.request) + 4 * maxRetryMillis) {
      // The margin leaves time for attempts that are marked as late.
      this.#finish(owned, { kind: "unavailable" });
    } else {
      this.#waiting.push(owned);
      const delay = Math.min(Math.max(Math.round(waited / 4), minRetryMillis), maxRetryMillis);
      this.#retryTimer.ensure(timers, Math.max(delay, this.#pauseMillis), () => this.retryNow());
    }
  }

  /** The remainder has as much time to find a leader as a new request. */
  #continueWith(owned: Owned, { text, purged }: Remainder): void {
    const { request } = owned;
    if (request.operation.kind === "api") {
      owned.request = { ...request, operation: { ...request.operation, text, purged } };
      owned.sinceMillis = this.#deps.clock.monotonicMillis();
      this.#requestBytes += sizeOf(owned.request) - sizeOf(request);
    }
  }

  #finish(owned: Owned, result: DispatchResult): void {
    this.#requests--;
    assert(this.#waiting.length + this.#offered.size <= this.#requests, "a request ends once");
    this.#requestBytes -= sizeOf(owned.request);
    owned.onResult(result);
  }

  get #pauseMillis(): number {
    return Math.round(Math.max(this.#requests, this.#running.size) * pauseMillisPerRequest);
  }

  #isLate({ request, sinceMillis }: Owned): boolean {
    const waitedMillis = this.#deps.clock.monotonicMillis() - sinceMillis;
    return waitedMillis > minTimeoutMillis && waitedMillis > this.#timeoutOf(request);
  }

  #timeoutOf(request: RoutedRequest): number {
    if (request.operation.kind === "confirm") {
      return confirmWaitMillis;
    }
    const { routing, replicator } = this.#deps;
    return routing.mayHaveGrace(request)
      ? apiElectionWaitMillis + failoverTravelMillis(replicator.maxDelayMillis)
      : apiLeaderWaitMillis;
  }

  #takesOffers(peer: PeerId): boolean {
    return this.#isSubscribed(peer) && !this.#stopped.has(peer);
  }

  #isSubscribed(peer: PeerId): boolean {
    return this.#deps.systemClient.hasListener(peerPrefix + peer);
  }

  /**
   * The notice follows the server's last response, so it has executed none of the remaining offers.
   */
  #onStopped(stopped: PeerId): void {
    this.#stopped.set(stopped, this.#deps.clock.monotonicMillis());
    this.#watch();
    for (const [id, { peer }] of this.#offered) {
      if (peer === stopped) {
        this.#responded(id, { kind: "retry" });
      }
    }
  }

  // --- as the executor

  #consider(request: RoutedRequest, isLate: boolean, respond: (response: Response) => void): void {
    // A stopping server can become the first leader of a stream whose creation it is waiting for.
    const isAccepted =
      this.#phase === "serving" ||
      (this.#phase === "retiring" && request.operation.kind === "confirm");
    const destination = isAccepted ? this.#deps.routing.destinationOf(request, isLate) : null;
    const mustWait = !isLate && this.#deps.routing.mustCatchUp(request);
    if (destination === null || destination.kind === "wait" || mustWait) {
      respond({ kind: "retry" });
    } else if (destination.kind === "here") {
      this.#run(request, destination.epoch, isLate, respond);
    } else if (destination.kind === "peers") {
      respond({ kind: "retry", leader: destination.isProbe ? undefined : destination.peers[0] });
    } else {
      respond({ kind: destination.kind });
    }
  }

  #run(
    request: RoutedRequest,
    epoch: string,
    isLate: boolean,
    respond: (response: Response) => void,
  ): void {
    const { clock, routing, execute } = this.#deps;
    const pauses = isOfStream(request) ? this.#deps.pauses : null;
    if (pauses?.isPaused(request)) {
      respond({ kind: "retry" });
      return;
    }
    const finish = (response: Response): void => {
      if (this.#running.delete(running)) {
        pauses?.count(request, -1);
        respond(response);
      }
    };
    const execution: Execution = {
      isCurrent: () => {
        const now = routing.destinationOf(request, isLate);
        return now.kind === "here" && now.epoch === epoch;
      },
      isAwaited: () => pauses?.isPaused(request) === true,
      finish: (result) => finish(result as Response),
      onAbandoned: () => execution.finish({ kind: "retry" }),
    };
    const running = { request, epoch, execution, finish, currentMillis: clock.monotonicMillis() };
    this.#running.add(running);
    pauses?.count(request, 1);
    execute(request, execution);
    if (this.#running.has(running)) {
      this.#watch();
    }
  }

  // --- failures

  #watch(): void {
    this.#watchTimer.ensure(this.#deps.timers, Math.max(watchMillis, this.#pauseMillis), () => {
      this.#checkOffers();
      this.#checkRunning();
      this.#checkStopped();
      if (this.#offered.size + this.#running.size + this.#stopped.size > 0) {
        this.#watch();
      }
    });
  }

  #checkStopped(): void {
    const now = this.#deps.clock.monotonicMillis();
    for (const [peer, sinceMillis] of this.#stopped) {
      if (!this.#isSubscribed(peer) || now - sinceMillis > stoppedServerMillis) {
        this.#stopped.delete(peer);
      }
    }
  }

  /**
   * A server that failed may have executed the request, so only a read or an idempotent creation is
   * sent again.
   */
  #checkOffers(): void {
    const { clock, routing } = this.#deps;
    for (const [id, { owned, peer }] of this.#offered) {
      const { isReadOnly } = owned.request;
      const waitedMillis = clock.monotonicMillis() - owned.sinceMillis;
      const isGivenUp = waitedMillis > apiSilentWaitMillis && this.#hasOtherDestination(owned);
      const isSilent =
        !routing.isReachable(peer) && (isReadOnly || this.#isLate(owned) || isGivenUp);
      const isLost = waitedMillis > responseWaitMillis;
      if (isSilent || isLost || !this.#takesOffers(peer)) {
        this.#responded(id, { kind: isReadOnly ? "retry" : "unavailable" });
      }
    }
  }

  /** The server that was offered the request is unreachable, so any destination is a successor. */
  #hasOtherDestination({ request }: Owned): boolean {
    const { kind } = this.#deps.routing.destinationOf(request, false);
    return kind === "here" || kind === "peers";
  }

  /**
   * A stream drops its uncommitted work with its leadership. The catalog completes the meta
   * leader's work by itself, unless the disk is stalled.
   */
  #checkRunning(): void {
    const now = this.#deps.clock.monotonicMillis();
    const { replicator, meta, self } = this.#deps;
    const isStuck = replicator.fitness.diskOf(self) === "stalled" && !meta.isLeading;
    for (const running of this.#running) {
      if (
        isStuck &&
        !isOfStream(running.request) &&
        meta.group?.applied !== meta.group?.log.lastIndex
      ) {
        running.finish({ kind: running.request.isReadOnly ? "retry" : "unavailable" });
      } else if (!isOfStream(running.request) || running.execution.isCurrent()) {
        running.currentMillis = now;
      } else if (
        now - running.currentMillis >
        apiFormerLeaderMillis + 4 * this.#deps.replicator.maxDelayMillis
      ) {
        running.execution.onAbandoned();
      }
    }
  }

  // --- messages

  #post(to: string, message: object): void {
    this.#deps.systemClient.publish(peerPrefix + to, JSON.stringify(message));
  }

  #receive(text: string): void {
    const parsed = parseJsonObject(text);
    const { id, from, isLate, request, response, stopped }: JsonObject = parsed.ok
      ? parsed.value
      : {};
    if (isPeerId(stopped)) {
      this.#onStopped(stopped);
    }
    if (typeof id !== "string") {
      return;
    }
    if (isResponse(response)) {
      this.#responded(id, response);
    } else if (isPeerId(from) && isRequest(request)) {
      this.#consider(recoded(request, textOfLatin1), isLate === true, (result) =>
        this.#post(from, { id, response: result }),
      );
    }
  }
}

/** Between servers, the fields that may contain invalid UTF-8 have one character for each byte. */
function recoded(request: RoutedRequest, recode: (text: string) => string): RoutedRequest {
  let { operation } = request;
  if (operation.kind === "api") {
    operation = {
      ...operation,
      subject: recode(operation.subject),
      headers: recode(operation.headers),
    };
  } else if (operation.kind === "list") {
    operation = { ...operation, streams: operation.streams.map(recode) };
  }
  return { ...request, stream: recode(request.stream), operation };
}

function isOfStream({ scope }: RoutedRequest): boolean {
  return scope === "stream" || scope === "show";
}

function sizeOf({ operation }: RoutedRequest): number {
  return operation.kind === "api" ? operation.text.length + operation.headers.length : 0;
}

const isText = (value: unknown): value is string => typeof value === "string";

function isPeerId(value: unknown): value is PeerId {
  return isText(value) && /^[\w-]+$/.test(value);
}

function isRequest(value: unknown): value is RoutedRequest {
  const { scope, account, stream, operation }: JsonObject = isJsonObject(value) ? value : {};
  if (![scope, account, stream].every(isText) || !isJsonObject(operation)) {
    return false;
  }
  const { kind, subject, skipped, text, headers, client, index, inactiveNanos } = operation;
  if (kind === "api") {
    const hasClient = client === null || isClientInfo(client);
    const { defaultName = "absent" } = operation;
    return (
      isText(defaultName) &&
      /^\w{1,32}$/.test(defaultName) &&
      [subject, text, headers].every(isText) &&
      [skipped, operation["purged"] ?? 0].every(Number.isFinite) &&
      hasClient &&
      (operation["placed"] === undefined || isPlacement(operation["placed"]))
    );
  }
  if (kind === "list") {
    const { peer, streams } = operation;
    return isPeerId(peer) && Array.isArray(streams) && streams.every(isText);
  }
  if (kind === "checkTierUnused") {
    return true;
  }
  if (kind === "checkConsumers") {
    const hasThreshold = isText(inactiveNanos) && /^-?\d{1,20}$/.test(inactiveNanos);
    return hasThreshold && typeof operation["maxAckPending"] === "number";
  }
  return kind === "confirm" && typeof index === "number";
}

function isPlacement(value: unknown): boolean {
  const { peer, metaLeader, cluster, config }: JsonObject = isJsonObject(value) ? value : {};
  return [peer, metaLeader].every(isPeerId) && [cluster, config].every(isText);
}

function isResponse(value: unknown): value is Response {
  const { kind, json, headers, leader, remainder }: JsonObject = isJsonObject(value) ? value : {};
  if (kind === "reply") {
    const isLine = (line: unknown): boolean =>
      Array.isArray(line) && line.length === 2 && line.every(isText);
    return isText(json) && Array.isArray(headers) && headers.every(isLine);
  }
  if (remainder !== undefined) {
    const { text, purged }: JsonObject = isJsonObject(remainder) ? remainder : {};
    return kind === "retry" && leader === undefined && isText(text) && Number.isFinite(purged);
  }
  const isPlain = kind === "none" || kind === "unavailable" || kind === "offline";
  return isPlain || (kind === "retry" && (leader === undefined || isText(leader)));
}
