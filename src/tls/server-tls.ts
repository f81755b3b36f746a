// The TLS of all listeners, and of requests to an account server: read at the start, and again at every reload, since certificates are renewed in place.

import { failureOf } from "../base/server-error.ts";
import { sameValue } from "../config/diff/same-value.ts";
import type { DialTlsOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { tlsTimeoutMillis } from "../config/options/tls-options.ts";
import type { Host } from "../ports/host.ts";
import type { HttpListener } from "../ports/http.ts";
import type { TlsSettings } from "../ports/tls.ts";
import type { ServerInfo } from "../protocol/server-info.ts";
import type { Renewable } from "./certificate-watch.ts";
import type { DialTlsSettings } from "./dial-security.ts";
import { ListenerSecurity } from "./listener-security.ts";
import {
  type ClientCredential,
  type DialCredentials,
  dialKey,
  isSameSecurity,
  readClientCredential,
  readCredentials,
  readDialCredentials,
  type TlsCredentials,
} from "./tls-credentials.ts";

/** Read and checked, but not in force yet. */
export interface PreparedTls {
  /** Somebody is shown another certificate, or secured otherwise. */
  readonly isOther: boolean;
  commit(): void;
}

/** All that the files say. */
interface Read {
  readonly listeners: readonly (TlsCredentials | null)[];
  readonly resolver: ClientCredential | null;
  readonly dialled: DialCredentials;
}

export class ServerTls implements Renewable {
  /** Of the monitor, if it is encrypted: its pages have the certificate of clients. */
  pagesListener: HttpListener | null = null;
  readonly clients: ListenerSecurity;
  readonly websockets: ListenerSecurity;
  readonly routes: ListenerSecurity;
  readonly gateways: ListenerSecurity;
  readonly leafnodes: ListenerSecurity;
  #resolver: ClientCredential | null = null;
  #dialled: DialCredentials = new Map();
  readonly #host: Host;
  #options: Options;

  /** Throws StartError when a file is missing or wrong. */
  constructor(options: Options, host: Host) {
    this.#host = host;
    this.#options = options;
    this.clients = new ListenerSecurity(host);
    this.websockets = new ListenerSecurity(host);
    this.routes = new ListenerSecurity(host);
    this.gateways = new ListenerSecurity(host);
    this.leafnodes = new ListenerSecurity(host);
    this.prepare(options).commit();
  }

  /** In the order of `Read`. */
  get #listeners(): readonly ListenerSecurity[] {
    return [this.clients, this.websockets, this.routes, this.gateways, this.leafnodes];
  }

  /** The same. */
  prepare(options: Options): PreparedTls {
    const read = readAll(options, this.#host);
    const isOther =
      this.#listeners.some(
        ({ credentials }, index) => !isSameSecurity(credentials, read.listeners[index] ?? null),
      ) ||
      !sameValue(this.#resolver?.settings, read.resolver?.settings) ||
      !sameValue(settingsOf(this.#dialled), settingsOf(read.dialled));
    return {
      isOther,
      commit: () => {
        this.#options = options;
        this.#resolver = read.resolver;
        this.#dialled = read.dialled;
        for (const [index, listener] of this.#listeners.entries()) {
          const allowsPlain = listener === this.clients && options.allowsNonTls;
          listener.apply(read.listeners[index] ?? null, allowsPlain);
        }
        if (isOther) {
          this.#renewPages();
        }
      },
    };
  }

  /** For another server; null asks only that its certificate is right. */
  dialTlsSettings(options: DialTlsOptions | null): DialTlsSettings {
    const known = options === null ? undefined : this.#dialled.get(dialKey(options));
    return {
      settings: known?.settings ?? trustsAnyCertificate,
      pinnedKeys: options?.pinnedKeys ?? [],
      timeoutMillis: tlsTimeoutMillis(options),
    };
  }

  /** Of requests to an account server; null leaves it to the host. */
  get resolver(): TlsSettings | null {
    return this.#resolver?.settings ?? null;
  }

  /** For the pages of the monitor, whose readers need no certificate. */
  get pages(): TlsSettings | null {
    return this.clients.credentials?.credentials[0]?.settings ?? null;
  }

  #renewPages(): void {
    const { pages, pagesListener } = this;
    const failure = failureOf(() => pages && pagesListener?.renewTls(pages));
    if (failure !== null) {
      this.#host.log.error(
        `Monitoring stopped while replacing its TLS certificate: ${failure.message}`,
      );
    }
  }

  renew(): boolean {
    const prepared = this.prepare(this.#options);
    if (prepared.isOther) {
      prepared.commit();
    }
    return prepared.isOther;
  }

  get earliestExpiryMillis(): number | null {
    const ofListeners = this.#listeners.flatMap(
      ({ credentials }) => credentials?.credentials ?? [],
    );
    const all = [...ofListeners, this.#resolver, ...this.#dialled.values()].flatMap(
      (credential) => credential?.details ?? [],
    );
    return all.length === 0 ? null : Math.min(...all.map((facts) => facts.expiresAtMillis));
  }

  get info(): Pick<ServerInfo, "tlsRequired" | "tlsVerify" | "tlsAvailable"> {
    const { policy, credentials } = this.clients;
    return {
      tlsRequired: policy !== null && !policy.allowsPlain,
      tlsVerify: credentials?.options.verifiesClients ?? false,
      tlsAvailable: policy?.allowsPlain ?? false,
    };
  }

  get websocketInfo(): Pick<ServerInfo, "tlsRequired" | "tlsAvailable"> {
    const isEncrypted = this.websockets.policy !== null;
    return { tlsRequired: isEncrypted, tlsAvailable: isEncrypted };
  }

  /** What the log says behind the address where clients connect. */
  announce(): void {
    const { log } = this.#host;
    const { policy } = this.clients;
    if (policy === null) {
      return;
    }
    const isAlwaysFirst = policy.isHandshakeFirst && policy.fallbackMillis === 0;
    const isChoice = policy.allowsPlain && !isAlwaysFirst;
    log.notice(`TLS ${isChoice ? "available" : "required"} for client connections`);
    if (isAlwaysFirst) {
      log.warn('Clients that are not using "TLS Handshake First" option will fail to connect');
    }
  }
}

const trustsAnyCertificate: TlsSettings = {
  certificate: null,
  key: null,
  authorities: null,
  verifiesPeer: true,
  minVersion: "1.2",
};

function readAll(options: Options, host: Host): Read {
  const { tls, websocket, cluster, gateway, leafnodes, operatorMode } = options;
  const listeners = [tls, websocket?.tls, cluster?.tls, gateway?.tls, leafnodes?.tls];
  return {
    listeners: listeners.map((of) => readCredentials(of ?? null, host)),
    resolver: readClientCredential(operatorMode?.resolverTls ?? null, host),
    dialled: readDialCredentials(options, host),
  };
}

function settingsOf(dialled: DialCredentials): readonly TlsSettings[] {
  return [...dialled.values()].map(({ settings }) => settings);
}
