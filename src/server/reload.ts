// Applies a new configuration atomically, one reload at a time. The differences are computed first,
// and if any of them requires a restart, the whole reload is rejected.

import type { Account } from "../accounts/account.ts";
import type { PreparedAccounts } from "../accounts/account-registry.ts";
import { mapsCertificates } from "../auth/user-list.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import type { Result } from "../base/result.ts";
import type { JobQueue } from "../base/scheduler.ts";
import { messageOf, ServerError } from "../base/server-error.ts";
import { closeUnpinned } from "../broker/reloading.ts";
import { brokerLimitsOf } from "../broker/session/session-deps.ts";
import { authorizationDifferences } from "../config/diff/authorization-differences.ts";
import { type ConfigChange, changesBetween } from "../config/diff/changes.ts";
import { sameValue } from "../config/diff/same-value.ts";
import { sharingUnchanged } from "../config/diff/unchanged.ts";
import {
  keepingLocalListeners,
  listenersStayingLocal,
  unprotectedListeners,
} from "../config/local-listeners.ts";
import { allowsAnonymousGlobal, requiresLogin } from "../config/options/client-logins.ts";
import type { Options } from "../config/options/options.ts";
import { clusterOfLeafnode } from "../links/route/cluster-name.ts";
import type { Clock } from "../ports/clock.ts";
import type { Host } from "../ports/host.ts";
import type { AccountSource } from "./account-source.ts";
import type { ClientInfoService } from "./client-info.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import { maybeShared } from "./jetstream-settings.ts";
import { refuseEmptySecrets } from "./open-listeners.ts";
import type { ServerParts, Service, Services } from "./service.ts";
import type { SystemService } from "./system-service.ts";

/** The new configuration was rejected; the old one remains in effect. */
export class ReloadRefused extends ServerError {}

/**
 * The parts of the server that a reload changes together. Every other part receives the changes as
 * a service.
 */
export interface ReloadTarget extends ServerParts {
  readonly accountSource: AccountSource;
  readonly clientInfo: ClientInfoService;
  readonly jetStream: JetStreamService;
  readonly system: SystemService | null;
  readonly services: Services;
}

/** Number of accounts whose imports and mappings are rebuilt before yielding. */
const rerouteBatchSize = 50;

/**
 * Prepares the reload in slices, then switches over without yielding. `adopt` installs the new
 * options and is called once nothing can fail any more. Changed service imports and mappings are
 * applied afterwards, in batches of accounts.
 */
export function* reload(
  server: ReloadTarget,
  read: () => Gradual<Options>,
  adopt: (next: Options) => void,
): Gradual<void> {
  for (;;) {
    const old = server.options;
    const wanted = yield* read();
    const next = yield* sharingUnchanged(old, keepingLocalListeners(old, wanted));
    const prepared = yield* prepare(server, old, next);
    // A synchronous reload may have completed in the meantime; if so, start again.
    if (server.options === old) {
      yield* reroute(
        server,
        commit(server, prepared, () => adopt(next)),
      );
      for (const block of listenersStayingLocal(old, wanted)) {
        server.host.log.warn(
          `The ${block} port stays on ${old.client.host} until a restart, and then listens on all interfaces unless its block sets host`,
        );
      }
      // The reload is complete when the clients with wrong passwords have been closed.
      const confirm = (): void =>
        server.host.log.notice(`Reloaded server configuration (${next.configDigest})`);
      const rechecks = server.broker.admissions.whenRechecked();
      if (rechecks === null) {
        confirm();
      } else {
        void rechecks.then(confirm);
      }
      return;
    }
  }
}

interface Prepared {
  readonly next: Options;
  readonly changes: readonly ConfigChange[];
  /** A new authenticator is needed. */
  readonly changesLogins: boolean;
  /** Null if no account changed. */
  readonly accounts: Result<PreparedAccounts, readonly string[]> | null;
}

/** Throws ReloadRefused if a change requires a restart. */
function* prepare(server: ReloadTarget, old: Options, next: Options): Gradual<Prepared> {
  const { changes, unsupported } = changesBetween(
    old,
    next,
    yield* authorizationDifferences(old, next),
  );
  if (unsupported.length > 0) {
    throw new ReloadRefused(
      "reload",
      [...unsupported, ...unprotectedListeners(old, next)].join("; "),
    );
  }
  // A file is empty while it is being rewritten, and after its template has failed.
  if (next.isConfigEmpty && requiresLogin(old) && !requiresLogin(next)) {
    throw new ReloadRefused(
      "reload",
      `${next.configFile} is empty, so no secret would be needed to log in: restore it, or write "authorization {}" to allow that`,
    );
  }
  const kinds = kindsOf(changes);
  const accounts = kinds.has("accounts") ? yield* prepareAccounts(server, next) : null;
  const changesUsers = kinds.has("authorization") || kinds.has("no-auth-user");
  const changesLogins = accounts !== null || changesUsers || changesRealms(old, next);
  if (changesLogins) {
    yield* server.accountSource.prepareUsers(next);
  }
  if (next.emptySecrets.length > 0) {
    const { accountSource, broker, host } = server;
    const logins = changesLogins ? accountSource.authenticatorFor(next) : broker.authenticator;
    yield* refuseEmptySecrets(next, logins, host.crypto);
  }
  return { next, changes, accounts, changesLogins };
}

function prepareAccounts(
  { accounts, accountSource }: ReloadTarget,
  next: Options,
): Gradual<Result<PreparedAccounts, readonly string[]>> {
  return accounts.prepare(accountSource.withAccounts(next));
}

/**
 * Returns the accounts whose mappings or service imports changed. The caller must still apply those
 * with `reroute`.
 */
function commit(server: ReloadTarget, prepared: Prepared, adopt: () => void): readonly Account[] {
  const { log } = server.host;
  const { next, changes } = prepared;
  // A server that gets its first remote, or loses its last, starts or stops relaying JetStream
  // requests, which is done by service imports.
  const changesRelaying =
    (server.options.leafnodes === null) !== (next.leafnodes === null) && maybeShared(next);
  const kinds = kindsOf(changes);
  // Five steps can still reject the reload: the operator JWTs, the OIDC key files, the certificate
  // files, the accounts' imports and exports, and the log file (logging then stays as it was).
  const operators = server.accountSource.prepareOperators(next);
  if (!operators.ok) {
    throw new ReloadRefused("reload", operators.refusal);
  }
  server.accountSource.checkOidcFiles(next);
  const tls = server.tls.prepare(next);
  // JWTs may have added or removed accounts since preparation. Those are few, so preparing again
  // synchronously is cheap.
  const isOutdated = prepared.accounts?.ok === true && !prepared.accounts.value.isCurrent;
  const accounts = isOutdated ? atOnce(prepareAccounts(server, next)) : prepared.accounts;
  if (accounts?.ok === false) {
    throw new ReloadRefused("reload", accounts.refusal.join("\n"));
  }
  if (kinds.has("log")) {
    log.configure(next.log);
  }
  const accountChanges = accounts?.value.commit() ?? null;
  adopt();
  operators.value();
  tls.commit();
  server.accountSource.loadOidcKeys();
  const limits = brokerLimitsOf(next);
  if (!sameValue(limits, server.broker.limits)) {
    server.broker.applyLimits(limits);
  }
  if (prepared.changesLogins) {
    server.jetStream.dropAccounts(accountChanges?.removed ?? []);
    const authenticator = server.accountSource.authenticatorFor(next);
    server.broker.applyAuthentication(
      authenticator,
      accountChanges && { ...accountChanges, rerouted: [] },
    );
  }
  if (accountChanges !== null) {
    server.system?.importIntoAccounts([...accountChanges.added, ...accountChanges.changed]);
    void server.jetStream.applyAccounts(accountChanges);
  }
  if (next.cluster === null) {
    server.clusterName.configure(next.clusterName ?? clusterOfLeafnode(next, server.name));
  }
  for (const change of changes) {
    applyChange(server, change);
    if (change.text !== null) {
      log.notice(change.text);
    }
  }
  // After the changes above, which give leaf node remotes their new pins.
  const unpinned = closeUnpinned(server.broker);
  if (unpinned > 0) {
    log.notice(`Closed ${unpinned} connections whose certificates are no longer in pinned_certs`);
  }
  server.clientInfo.apply();
  return changesRelaying ? [...server.accounts.all] : (accountChanges?.rerouted ?? []);
}

/**
 * Applies each account's current imports and mappings, so it does not matter if the account changes
 * between batches.
 */
function* reroute({ broker, system }: ReloadTarget, accounts: readonly Account[]): Gradual<void> {
  for (let start = 0; start < accounts.length; start += rerouteBatchSize) {
    const some = accounts.slice(start, start + rerouteBatchSize).filter(({ isOpen }) => isOpen);
    for (const account of some) {
      broker.imports.renew(account);
    }
    system?.importIntoAccounts(some);
    yield;
  }
}

type Kind = ConfigChange["kind"];

function kindsOf(changes: readonly ConfigChange[]): ReadonlySet<Kind> {
  return new Set(changes.map(({ kind }) => kind));
}

/**
 * Whether verify_and_map was turned on or off for any listener, or anonymous access beside the
 * system account, which even an `authorization` block without users ends.
 */
function changesRealms(old: Options, next: Options): boolean {
  const types = ["STANDARD", "WEBSOCKET", "LEAFNODE", "MQTT"] as const;
  return (
    allowsAnonymousGlobal(old) !== allowsAnonymousGlobal(next) ||
    types.some((type) => mapsCertificates(old, type) !== mapsCertificates(next, type))
  );
}

/** Most changes need no action, because modules read the current options. */
function applyChange(server: ReloadTarget, change: ConfigChange): void {
  if (
    change.kind === "log" &&
    (change.setting === "isTrace" || change.setting === "isTraceVerbose")
  ) {
    server.broker.applyTracing();
  }
  server.services.reload(change);
}

export interface ReloadOutcome {
  /** The wall time at which the reload ended. */
  readonly endNanos: bigint;
  /** The reason why it was rejected, or null if it is in effect. */
  readonly error: string | null;
}

/**
 * Runs configuration reloads one at a time, either spread over turns while the server keeps
 * serving, or synchronously.
 */
export class ReloadQueue implements Service {
  readonly #reload: () => Gradual<void>;
  readonly #whenRechecked: () => Promise<unknown> | null;
  readonly #turns: JobQueue;
  readonly #clock: Clock;
  #last: ReloadOutcome | null = null;
  /** The reload that is running or about to run. */
  #running: Promise<void> | null = null;
  /** The reload queued after the running one. */
  #next: Promise<void> | null = null;
  #isStopped = false;

  constructor(
    { timers, clock }: Host,
    reloadSteps: () => Gradual<void>,
    whenRechecked: () => Promise<unknown> | null,
  ) {
    this.#whenRechecked = whenRechecked;
    this.#reload = reloadSteps;
    this.#turns = timers.scheduler.background;
    this.#clock = clock;
  }

  /** Null until the first reload has ended. */
  get last(): ReloadOutcome | null {
    return this.#last;
  }

  *#recorded(): Gradual<void> {
    try {
      yield* this.#reload();
      this.#last = { endNanos: this.#clock.wallNanos(), error: null };
    } catch (failure) {
      this.#last = { endNanos: this.#clock.wallNanos(), error: messageOf(failure) };
      throw failure;
    }
  }

  /**
   * Reloads synchronously. Throws ServerError if the new configuration is rejected; the old one
   * then stays fully in effect. A reload that is already running detects the change and starts
   * again.
   */
  now(): void {
    atOnce(this.#recorded());
  }

  /**
   * Reloads in the background, and rejects where `now` throws. A running reload may have read the
   * files before the caller changed them, so all callers that arrive meanwhile share the next
   * reload. The caller also waits for the bcrypt checks of open connections, but the next reload
   * does not.
   */
  async add(): Promise<void> {
    await this.#enqueue();
    await this.#whenRechecked();
  }

  #enqueue(): Promise<void> {
    if (this.#running === null) {
      return this.#run();
    }
    const next = (): Promise<void> => {
      this.#next = null;
      return this.#run();
    };
    this.#next ??= this.#running.then(next, next);
    return this.#next;
  }

  #run(): Promise<void> {
    const done = this.#turns.resultOf("reload", this.#unlessStopped()).finally(() => {
      this.#running = this.#next;
    });
    this.#running = done;
    return done;
  }

  *#unlessStopped(): Gradual<void> {
    const work = this.#recorded();
    while (work.next().done !== true) {
      yield;
      if (this.#isStopped) {
        throw new ReloadRefused("reload", "the server is shutting down");
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
  }
}
