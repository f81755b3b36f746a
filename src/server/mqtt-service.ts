// Runs the MQTT listener, and connects the MQTT module to the rest of the server.

import type { Account } from "../accounts/account.ts";
import { messageOf } from "../base/server-error.ts";
import { listenError } from "../base/start-error.ts";
import type { MqttOptions } from "../config/options/mqtt-options.ts";
import { addressOf } from "../formats/address.ts";
import type { MqttBroker } from "../mqtt/mqtt-broker.ts";
import type { CapturingStream } from "../mqtt/store/capturing-streams.ts";
import type { Clock } from "../ports/clock.ts";
import type { Listener } from "../ports/network.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import type { Links } from "./link-services.ts";
import { loadMqttBroker } from "./on-demand.ts";
import type { ServerParts, Service } from "./service.ts";
import { isImported, storeLocationOf } from "./store-location.ts";

const defaultReplicas = 3;
/** SUBACK waits no longer than this for the other servers of the cluster. */
export const maxRouteFlushMillis = 500;

/** The dependencies are read on each use. */
export interface MqttServiceDeps extends ServerParts {
  readonly clusterClock: Clock;
  readonly links: Links | null;
  readonly jetStream: JetStreamService;
}

export class MqttService implements Service {
  /** Null without an mqtt block. */
  broker: MqttBroker | null = null;
  readonly #deps: MqttServiceDeps;
  readonly #flushWaiters: (() => void)[] = [];
  /** Routes that missed a flush are not waited for again until they have answered it. */
  readonly #silentRoutes: WeakSet<object> = new WeakSet();
  #listener: Listener | null = null;

  constructor(deps: MqttServiceDeps) {
    this.#deps = deps;
  }

  /** 0 if no MQTT listener is configured. */
  get port(): number {
    return this.#listener?.port ?? this.#deps.options.mqtt?.port ?? 0;
  }

  start(): void {
    const { network, log } = this.#deps.host;
    const options = this.#deps.options.mqtt;
    if (options === null) {
      return;
    }
    const broker = this.#openBroker(options);
    this.broker = broker;
    try {
      this.#listener = network.listen(options, (socket) => broker.accept(socket));
    } catch (failure) {
      throw listenError(`Unable to listen for MQTT connections: ${messageOf(failure)}`, failure);
    }
    log.notice(
      `Listening for MQTT clients on ${options.tls === null ? "mqtt" : "tls"}://${addressOf(options.host, this.port)}`,
    );
  }

  drain(): void {
    this.#listener?.stop();
  }

  leave(): void {
    this.#listener?.stop();
  }

  stop(): void {
    this.#listener?.stop();
    this.broker?.stop();
  }

  #openBroker(first: MqttOptions): MqttBroker {
    const deps = this.#deps;
    const { timers } = deps.host;
    const { cluster, gateway, leafnodes, defaultJetStreamDomains } = deps.options;
    const options = (): MqttOptions => deps.options.mqtt ?? first;
    const domainOf = (account: string): string | null =>
      options().domain ??
      (Object.hasOwn(defaultJetStreamDomains, account)
        ? defaultJetStreamDomains[account] || null
        : null);
    const hasRemoteStreams = ({ name }: Account): boolean => {
      const own = deps.jetStream.engine?.settings.domain;
      return own === undefined || (domainOf(name) ?? own) !== own;
    };
    const serverDeps = {
      ...deps.host,
      clock: deps.clusterClock,
      broker: deps.broker,
      serverName: deps.name,
      isLinked: cluster !== null || gateway !== null || leafnodes !== null,
      hasImportedStore: isImported(storeLocationOf(deps.options, deps.host)),
      options,
      domainOf,
      localStreamOn: (account: Account, subject: string) => this.#localStreamOn(account, subject),
      hasRemoteStreams,
      hasStreamsOnHub: (account: Account) =>
        hasRemoteStreams(account) &&
        (domainOf(account.name) !== null ||
          ![...(deps.links?.cluster.mesh.servers ?? [])].some(({ info }) => info.jetstream)),
      lacksJetStream: ({ name }: Account) =>
        domainOf(name) === null &&
        (deps.options.leafnodes?.remotes.length ?? 0) === 0 &&
        deps.jetStream.engine?.account(name)?.isEnabled === false,
      mayReachHub: (account: Account, subject: string) => this.#mayReachHub(account, subject),
      flushRoutes: (onDone: () => void) => {
        if (this.#flushWaiters.push(onDone) === 1) {
          timers.endOfTurn(() => this.#flushRoutes());
        }
      },
      replicas: () =>
        options().streamReplicas > 0 ? [options().streamReplicas] : this.#defaultReplicas(),
    };
    return new (loadMqttBroker().MqttBroker)(serverDeps, deps.tls.mqtt, () => deps.accounts.all);
  }

  /** One PING on each route serves all subscriptions of this turn. */
  #flushRoutes(): void {
    const { broker, links, host } = this.#deps;
    const waiters = this.#flushWaiters.splice(0);
    const unanswered = new Set(
      links?.cluster.mesh.routes.filter((route) => !this.#silentRoutes.has(route)),
    );
    const finish = (): void => {
      timer[Symbol.dispose]();
      for (const route of unanswered) {
        this.#silentRoutes.add(route);
      }
      for (const onDone of waiters.splice(0)) {
        onDone();
      }
    };
    const timer = host.timers.after(maxRouteFlushMillis, finish);
    if (unanswered.size === 0) {
      finish();
      return;
    }
    broker.interests.turnEnded();
    for (const route of [...unanswered]) {
      route.flush(() => {
        this.#silentRoutes.delete(route);
        if (unanswered.delete(route) && unanswered.size === 0) {
          host.timers.endOfTurn(finish);
        }
      });
    }
  }

  #localStreamOn(account: Account, subject: string): CapturingStream | null {
    const { engine } = this.#deps.jetStream;
    const config = engine?.configOn(account.name, subject);
    return engine && config && !config.noAck && engine.account(account.name)?.isEnabled
      ? { account, name: config.name, domain: engine.settings.domain }
      : null;
  }

  #mayReachHub(account: Account, subject: string): boolean {
    const links = [...(this.#deps.links?.leafnodes.leafnodes.dialled ?? [])].filter(
      (link) => link.account === account,
    );
    return links.length === 0 || links.some((link) => link.maySend(subject));
  }

  /**
   * One replica on each JetStream server of the cluster, up to three. Streams behind a leaf node
   * link get as many as are possible.
   */
  #defaultReplicas(): readonly number[] {
    const { jetStream, links, options } = this.#deps;
    const peers =
      links === null
        ? 0
        : [...links.cluster.mesh.servers].filter(({ info }) => info.jetstream).length +
          links.cluster.unanswered.length;
    const isLocal = jetStream.hasReplicas && options.mqtt?.domain === null && peers > 0;
    return isLocal ? [Math.min(defaultReplicas, peers + 1)] : [defaultReplicas, 2, 1];
  }
}
