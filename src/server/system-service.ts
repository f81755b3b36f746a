// Joins the system account to the rest: what it hears, what may be asked of it and what it can make the server do.

import type { Account } from "../accounts/account.ts";
import { type AccountRegistry, globalAccountName } from "../accounts/account-registry.ts";
import { containedError } from "../base/input-guard.ts";
import { loggable } from "../base/loggable.ts";
import { TurnWork } from "../base/turn-work.ts";
import type { Broker } from "../broker/broker.ts";
import type { ConnectionRecord } from "../broker/connection/connection-record.ts";
import { closeAccountSurplus } from "../broker/reloading.ts";
import type { Subscriber } from "../broker/subscriber.ts";
import { relayedRequests } from "../jetstream/api/api-router.ts";
import { MonitorPages } from "../monitor/page-source.ts";
import type { RequestCounts } from "../monitor/pages/varz.ts";
import type { ServerView } from "../monitor/server-view.ts";
import type { Host } from "../ports/host.ts";
import { goQuote } from "../protocol/go-quote.ts";
import { AccountCounts } from "../system/account-counts.ts";
import { ClaimsExchange } from "../system/claims-exchange.ts";
import { ClaimsRequests, type ClaimsStore } from "../system/claims-requests.ts";
import { Stamps } from "../system/envelope.ts";
import { EventIds } from "../system/event-id.ts";
import { SystemEvents } from "../system/events.ts";
import { Inquiries } from "../system/inquiries.ts";
import { type OtherServer, OtherServers } from "../system/other-servers.ts";
import { Replies } from "../system/replies.ts";
import { SystemRequests } from "../system/requests.ts";
import { ServerStatistics } from "../system/statistics.ts";
import type { SystemChannel } from "../system/system-channel.ts";
import { addSystemImports } from "../system/system-imports.ts";
import type { SystemControls } from "../system/system-view.ts";
import { interestSource } from "../wasm/fabric.ts";
import { maybeShared } from "./jetstream-settings.ts";

const evaluationMillis = 5000;

export interface SystemServiceDeps {
  readonly host: Host;
  readonly broker: Broker;
  readonly accounts: AccountRegistry;
  readonly view: ServerView;
  readonly controls: SystemControls;
  readonly requestCounts: () => RequestCounts;
  /** There may be links to other servers. */
  readonly isLinked: boolean;
  /** Its streams are those of a cluster. */
  readonly hasReplicas: () => boolean;
  /** Null where the configuration defines the accounts. */
  readonly claimsStore: ClaimsStore | null;
  /** Whether the streams of that cluster and those of this one are decided about together. */
  readonly sharesStreams: (cluster: string) => boolean;
}

/** Null when the configuration wants no system account. */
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
        subscriber.deliver(message);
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

export class SystemService implements Disposable {
  readonly events: SystemEvents;
  readonly counts: AccountCounts;
  readonly #deps: SystemServiceDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #statistics: ServerStatistics;
  /** Null: there are no links to any. */
  readonly #others: OtherServers | null = null;
  /** Null where no tokens are kept. */
  readonly #claims: ClaimsExchange | null;

  constructor(deps: SystemServiceDeps, channel: SystemChannel) {
    const { host, broker, view } = deps;
    const { clock, timers } = host;
    this.#deps = deps;
    const stamps = new Stamps(view, clock);
    const ids = new EventIds(host.random);
    const work = new TurnWork(clock, (run) => timers.endOfTurn(run));
    const replies = new Replies(channel, stamps, host.compression, work);
    const counts = new AccountCounts({ channel, stamps, ids, view, clock, timers });
    this.counts = counts;
    const othersCount = (): number => this.#others?.count ?? 0;
    const common = { channel, stamps, replies, view, clock, timers };
    const statistics = new ServerStatistics({ ...common, othersCount });
    this.#statistics = statistics;
    const pages = new MonitorPages(view, deps.requestCounts);
    this.events = new SystemEvents({
      channel,
      stamps,
      ids,
      counts,
      clock,
      serverId: view.identity().id,
    });
    this.#resources.use(counts);
    this.#resources.use(statistics);
    const { controls } = deps;
    this.#resources.use(
      new SystemRequests({ channel, replies, view, controls, pages, statistics, counts }),
    );
    const systemAccount = view.systemAccount() ?? "";
    this.#claims = this.#shareClaims(channel, replies);
    this.#resources.use(new Inquiries({ channel, replies, view, systemAccount }));
    broker.listen(this.events);
    if (deps.isLinked) {
      this.#others = this.#trackOtherServers(channel, stamps);
    }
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

  #trackOtherServers(channel: SystemChannel, stamps: Stamps): OtherServers {
    const { host, broker, accounts, view } = this.#deps;
    const { clock, timers, log } = host;
    const others = new OtherServers({
      channel,
      stamps,
      clock,
      timers,
      log,
      serverId: view.identity().id,
      accounts: {
        isKnown: (name) => (accounts.find(name) ?? null) !== null,
        count: (name, serverId, clients, leafnodes) => {
          const account = accounts.find(name) ?? null;
          account?.countElsewhere(serverId, clients, leafnodes);
          if (account !== null) {
            closeAccountSurplus(broker, account);
          }
        },
      },
      onNew: (other) => {
        this.#statistics.broadcast();
        if (jetStreamPeers(view, other)) {
          // It may be heard of before there is a gateway that says what its cluster is.
          timers.after(evaluationMillis, () => {
            if (!this.#resources.disposed && !this.#deps.sharesStreams(other.cluster)) {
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

  /** A link to another server stands: it should soon hear of this one. */
  announce(): void {
    this.#statistics.start();
    this.#claims?.catchUpSoon();
  }

  /** The token of an account, from other servers; null when nobody can be asked. */
  lookUpClaims(account: string, timeoutMillis: number): Promise<string | null> | null {
    return this.#claims?.lookUp(account, timeoutMillis) ?? null;
  }

  /** What every other account may ask of the system; again for those that came, or import other things than before. */
  importIntoAccounts(concerned: Iterable<Account> = this.#deps.accounts.all): void {
    const { accounts, broker } = this.#deps;
    for (const account of concerned) {
      if (!accounts.isSystem(account)) {
        addSystemImports(broker.imports, account.name);
        if (asksOthers(this.#deps, account)) {
          for (const subject of relayedRequests) {
            broker.imports.addSystemImport(account.name, subject, subject, true);
          }
        }
      }
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

/** Whether a server behind a gateway has streams, too. */
function jetStreamPeers(view: ServerView, { cluster, domain, hasJetStream }: OtherServer): boolean {
  const { gateway, jetStream } = view.options();
  const isElsewhere = gateway !== null && cluster !== "" && cluster !== gateway.name;
  return isElsewhere && hasJetStream && jetStream.isEnabled && domain === (jetStream.domain ?? "");
}

/** Without JetStream here, or where streams are on several servers, another server of the cluster may have it: for all, where accounts do not say who has. */
function asksOthers(deps: SystemServiceDeps, { name, options }: Account): boolean {
  const { view, accounts, hasReplicas } = deps;
  const all = view.options();
  const { cluster, gateway, leafnodes, jetStream } = all;
  const isLinked = cluster !== null || gateway !== null || (leafnodes !== null && maybeShared(all));
  const isAnsweredHere = jetStream.isEnabled && !hasReplicas();
  const isSimple = name === globalAccountName && accounts.size === 2;
  return isLinked && !isAnsweredHere && (options.jetStream !== null || isSimple);
}
