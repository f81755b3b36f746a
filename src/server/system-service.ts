// Connects the system account to the rest of the server: the events it receives, the requests it
// serves and the actions it can trigger.

import type { Account } from "../accounts/account.ts";
import { globalAccountName } from "../accounts/account-registry.ts";
import { containedError } from "../base/input-guard.ts";
import { loadKind } from "../base/load-cause.ts";
import { loggable } from "../base/loggable.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { AccountSurplus } from "../broker/account-surplus.ts";
import type { ConnectionRecord } from "../broker/connection/connection-record.ts";
import type { Subscriber } from "../broker/subscriber.ts";
import { goQuote } from "../formats/go-quote.ts";
import { relayedRequests } from "../jetstream/public/api-routing.ts";
import type { RequestCounts } from "../monitor/pages/varz.ts";
import type { ServerView } from "../monitor/server-view.ts";
import { AccountCounts } from "../system/account-counts.ts";
import { ClaimsExchange } from "../system/claims-exchange.ts";
import { ClaimsRequests, type ClaimsStore } from "../system/claims-requests.ts";
import { Stamps } from "../system/envelope.ts";
import { EventIds } from "../system/event-id.ts";
import { SystemEvents } from "../system/events.ts";
import { InfoRequests } from "../system/info-requests.ts";
import { type OtherServer, OtherServers } from "../system/other-servers.ts";
import type { PageSource } from "../system/page-source.ts";
import { Replies, type SystemChannel, type SystemParts } from "../system/replies.ts";
import { SystemRequests } from "../system/requests.ts";
import { ServerStatistics } from "../system/statistics.ts";
import { addSystemImports } from "../system/system-imports.ts";
import type { SystemControls } from "../system/system-view.ts";
import { interestSource } from "../wasm/fabric.ts";
import { maybeShared } from "./jetstream-settings.ts";
import { loadMonitorPages } from "./on-demand.ts";
import type { ServerParts, Service } from "./service.ts";

const evaluationMillis = 5000;

export interface SystemServiceDeps extends Pick<ServerParts, "host" | "broker" | "accounts"> {
  readonly view: ServerView;
  /** Reloads the configuration. Rejects with ServerError if the new one is invalid. */
  readonly reload: () => Promise<void>;
  readonly requestCounts: () => RequestCounts;
  /** Whether JetStream is clustered. */
  readonly hasReplicas: () => boolean;
  /** Null if accounts are defined in the configuration file. */
  readonly claimsStore: ClaimsStore | null;
  /** Whether the named cluster is connected and does not share a meta group with this one. */
  readonly keepsOwnStreams: (cluster: string) => boolean;
}

/** Returns null if the configuration disables the system account. */
export function openSystemService(deps: SystemServiceDeps): SystemService | null {
  const channel = channelOf(deps);
  return channel === null ? null : new SystemService(deps, channel);
}

function channelOf({ broker, accounts, host }: SystemServiceDeps): SystemChannel | null {
  const { system } = accounts;
  if (system === null) {
    return null;
  }
  const client = broker.internalClient(system);
  const guarded = (subscriber: Subscriber): Subscriber => ({
    deliver: (message) => {
      const { subject } = message;
      try {
        const { load } = host.timers.scheduler;
        const cause = { kind: loadKind.monitoring, client: load.cause.client, stream: null };
        load.charge(cause, () => subscriber.deliver(message));
      } catch (error) {
        host.log.error(`System request or event "${loggable(subject)}": ${containedError(error)}`);
      }
    },
  });
  return {
    publish: (subject, body, options) => client.publish(subject, body, options),
    mustWait: (onWritable) => client.mustWait(onWritable),
    subscribe: (subject, subscriber, queue) =>
      client.subscribe(subject, guarded(subscriber), queue),
    subscribeHere: (subject, subscriber) =>
      client.subscribe(subject, guarded(subscriber), "", interestSource.unshared),
    hasInterest: (subject) => broker.fabric.hasInterest(system.index, subject),
  };
}

/**
 * The actions that the system account can request: reload, kick a client, and send a client a lame
 * duck notice.
 */
function controlsOf({ broker, reload }: SystemServiceDeps): SystemControls {
  return {
    reload: async (respond) => {
      try {
        await reload();
      } catch (failure) {
        respond(messageOrRethrow(failure));
        return;
      }
      respond(null);
    },
    kick: (cid) => (broker.kick(cid) ? null : "no such client or leafnode id"),
    sendLameDuck: (cid) => broker.sendLameDuck(cid),
  };
}

/** The code of the monitoring endpoints is loaded for the first request. */
function pagesOf({ view, requestCounts, host: { process } }: SystemServiceDeps): PageSource {
  let pages: PageSource | null = null;
  return {
    render: (page, options, account) => {
      pages ??= new (loadMonitorPages().MonitorPages)(
        view,
        requestCounts,
        process.profileCpu?.bind(process),
      );
      return pages.render(page, options, account);
    },
  };
}

export class SystemService implements Service {
  readonly events: SystemEvents;
  readonly counts: AccountCounts;
  readonly #deps: SystemServiceDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #statistics: ServerStatistics;
  readonly #parts: SystemParts;
  /** Null until links to other servers are configured. */
  #others: OtherServers | null = null;
  /** Null if the resolver stores no JWTs. */
  readonly #claims: ClaimsExchange | null;

  constructor(deps: SystemServiceDeps, channel: SystemChannel) {
    const { host, broker, view } = deps;
    const { clock, timers } = host;
    this.#deps = deps;
    const stamps = new Stamps(view, clock);
    const ids = new EventIds(host.random);
    const work = timers.scheduler.requests;
    const replies = new Replies(channel, stamps, host.compression, work);
    const parts = { channel, stamps, replies, ids, view, clock, timers };
    this.#parts = parts;
    const counts = new AccountCounts(parts);
    this.counts = counts;
    const othersCount = (): number => this.#others?.count ?? 0;
    const statistics = new ServerStatistics({ ...parts, othersCount });
    this.#statistics = statistics;
    const pages = pagesOf(deps);
    this.events = new SystemEvents({
      ...parts,
      counts,
      serverId: view.identity().id,
      channelOf: (name) => {
        const account = deps.accounts.find(name);
        return account?.isOpen ? broker.internalClient(account) : null;
      },
    });
    this.#resources.use(counts);
    this.#resources.use(statistics);
    const controls = controlsOf(deps);
    this.#resources.use(new SystemRequests({ ...parts, controls, pages, statistics, counts }));
    const systemAccount = view.systemAccount() ?? "";
    this.#claims = this.#shareClaims(channel, replies);
    this.#resources.use(new InfoRequests({ ...parts, systemAccount }));
    broker.listen(this.events);
    this.#trackIfLinked();
    broker.traces.accountClient = {
      stamp: () => stamps.next(),
      gzip: (bytes) => host.compression.gzip(bytes),
    };
    this.#resources.defer(() => {
      broker.traces.accountClient = null;
    });
    this.importIntoAccounts();
    statistics.start();
  }

  #shareClaims(channel: SystemChannel, replies: Replies): ClaimsExchange | null {
    const { claimsStore: store, host, view } = this.#deps;
    if (store === null) {
      return null;
    }
    this.#resources.use(new ClaimsRequests({ channel, replies, store }));
    const { timers } = host;
    const serverId = view.identity().id;
    return store.storesJwts
      ? this.#resources.use(new ClaimsExchange({ channel, store, timers, serverId }))
      : null;
  }

  #trackIfLinked(): void {
    const { cluster, gateway, leafnodes } = this.#deps.view.options();
    if (cluster !== null || gateway !== null || leafnodes !== null) {
      this.#others ??= this.#trackOtherServers(this.#parts);
    }
  }

  #trackOtherServers(parts: SystemParts): OtherServers {
    const { host, broker, accounts, view } = this.#deps;
    const { timers, log } = host;
    const surplus = this.#resources.use(new AccountSurplus(host, broker.connections));
    const others = new OtherServers({
      ...parts,
      log,
      serverId: view.identity().id,
      accounts: {
        isKnown: (name) => (accounts.find(name) ?? null) !== null,
        isLimited: (name) => limitsConnections(accounts.find(name)),
        count: (name, serverId, clients, leafnodes) => {
          const account = accounts.find(name) ?? null;
          account?.setRemoteCounts(serverId, clients, leafnodes);
          if (account !== null) {
            surplus.check(account);
          }
        },
      },
      onNew: (other) => {
        this.#statistics.broadcast();
        this.counts.announceToNewServer(() =>
          [...accounts.all]
            .filter((account) => account.connections > 0 && limitsConnections(account))
            .map(({ name }) => name),
        );
        if (runsJetStreamInOtherCluster(view, other)) {
          // The server may be discovered before a gateway has reported whether its cluster shares
          // our meta group.
          timers.after(evaluationMillis, () => {
            if (!this.#resources.disposed && this.#deps.keepsOwnStreams(other.cluster)) {
              const both = `JetStream is enabled on this server and on ${goQuote(other.name)} in cluster ${goQuote(other.cluster)}`;
              log.warn(
                `${both}: messages that match streams in both clusters are stored twice. Disable JetStream in one of the clusters`,
              );
            }
          });
        }
      },
    });
    this.#resources.use(others);
    const ask = ({ account }: ConnectionRecord): void => {
      if (account !== globalAccountName && accounts.find(account)?.connections === 1) {
        others.askFor(account);
      }
    };
    const nothing = (): void => undefined;
    broker.listen({
      onConnected: ask,
      onDisconnected: nothing,
      onAuthenticationFailed: nothing,
      onRefusedClosed: nothing,
    });
    return others;
  }

  /**
   * Called when a link to another server is established, so that the other server soon learns about
   * this one.
   */
  announce(): void {
    this.#statistics.start();
    this.syncJwts();
  }

  /** Called for a new link, because the servers behind it may have newer account JWTs. */
  syncJwts(): void {
    this.#claims?.catchUpSoon();
  }

  /** Called when the last route to a server has closed. */
  onServerLost(serverId: string): void {
    this.#others?.onLost(serverId);
  }

  /** Requests an account JWT from other servers. Returns null if there is no server to ask. */
  lookUpClaims(account: string, timeoutMillis: number): Promise<string | null> | null {
    return this.#claims?.lookUp(account, timeoutMillis) ?? null;
  }

  /**
   * Adds the system service imports to each account. Call it again for accounts that are new or
   * changed, or whose imports changed.
   */
  importIntoAccounts(concerned: Iterable<Account> = this.#deps.accounts.all): void {
    const { accounts, broker } = this.#deps;
    for (const account of concerned) {
      if (!accounts.isSystem(account)) {
        addSystemImports(broker.imports, account.name);
        if (relaysJetStreamRequests(this.#deps, account)) {
          for (const subject of relayedRequests) {
            broker.imports.addSystemImport(account.name, subject, subject, true);
          }
        }
      }
    }
  }

  reload(): void {
    this.#trackIfLinked();
  }

  drain(): void {
    this.events.announceLameDuck();
  }

  stop(): void {
    this.events.announceShutdown();
  }

  close(): void {
    this.#resources.dispose();
  }
}

function limitsConnections(account: Account | null): boolean {
  const { maxConnections = -1, maxLeafnodes = -1 } = account?.limits ?? {};
  return maxConnections >= 0 || maxLeafnodes >= 0;
}

/** Whether a server in another cluster also runs JetStream, in the same domain. */
function runsJetStreamInOtherCluster(
  view: ServerView,
  { cluster, domain, hasJetStream }: OtherServer,
): boolean {
  const { gateway, jetStream } = view.options();
  const isElsewhere = gateway !== null && cluster !== "" && cluster !== gateway.name;
  return isElsewhere && hasJetStream && jetStream.isEnabled && domain === (jetStream.domain ?? "");
}

/**
 * Whether the account's JetStream requests may be served by another server, because JetStream is
 * disabled or clustered here. This applies to accounts with JetStream enabled, and to the global
 * account if no others are defined.
 */
function relaysJetStreamRequests(deps: SystemServiceDeps, { name, options }: Account): boolean {
  const { view, accounts, hasReplicas } = deps;
  const all = view.options();
  const { cluster, gateway, leafnodes, jetStream } = all;
  const isLinked = cluster !== null || gateway !== null || (leafnodes !== null && maybeShared(all));
  const isServedHere = jetStream.isEnabled && !hasReplicas();
  const isSimple = name === globalAccountName && accounts.size === 2;
  return isLinked && !isServedHere && (options.jetStream !== null || isSimple);
}
