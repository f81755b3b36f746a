// Keeps the TLS credentials of all listeners, outgoing links and account server requests. They are
// read at start-up and again on every reload, because certificates are renewed in place.

import { failureOf } from "../base/server-error.ts";
import { sameValue } from "../config/diff/same-value.ts";
import { defaultCiphers } from "../config/options/cipher-suites.ts";
import type { DialTlsOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { tlsTimeoutMillis } from "../config/options/tls-options.ts";
import type { Host } from "../ports/host.ts";
import type { HttpListener, HttpsSettings } from "../ports/http.ts";
import type { ServerOnlyCertificate, TlsSettings } from "../ports/tls.ts";
import type { ServerInfo } from "../protocol/server-info.ts";
import type { Renewable } from "./certificate-watch.ts";
import type { DialTlsSettings } from "./dial-security.ts";
import { ListenerSecurity } from "./listener-security.ts";
import { PeerRevocation } from "./peer-revocation.ts";
import { serverOnlyCertificates } from "./server-only-certificates.ts";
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

/** Credentials that have been read and validated, but are not in use until `commit`. */
export interface PreparedTls {
  /** True if any certificate or TLS setting differs from the one in use. */
  readonly isOther: boolean;
  commit(): void;
}

/** The credentials read from all configured files. */
interface Read {
  readonly listeners: readonly (TlsCredentials | null)[];
  readonly resolver: ClientCredential | null;
  readonly dialled: DialCredentials;
}

export class ServerTls implements Renewable {
  /**
   * The HTTPS monitoring listener, if there is one. It uses the certificate of the client listener.
   */
  pagesListener: HttpListener | null = null;
  httpGatewayListener: HttpListener | null = null;
  readonly clients: ListenerSecurity;
  readonly websockets: ListenerSecurity;
  readonly routes: ListenerSecurity;
  readonly gateways: ListenerSecurity;
  readonly leafnodes: ListenerSecurity;
  readonly mqtt: ListenerSecurity;
  readonly revocation: PeerRevocation;
  readonly httpGateway: ListenerSecurity;
  #resolver: ClientCredential | null = null;
  #dialled: DialCredentials = new Map();
  readonly #host: Host;
  #options: Options;

  /** Throws StartError if a file is missing or invalid. */
  constructor(options: Options, host: Host) {
    this.#host = host;
    this.#options = options;
    const revocation = new PeerRevocation(host, () => this.#options);
    this.revocation = revocation;
    this.clients = new ListenerSecurity(host, (tls) => revocation.checkFor(tls, "client"));
    this.websockets = new ListenerSecurity(host, (tls) => revocation.checkFor(tls, "client"));
    this.routes = new ListenerSecurity(host);
    this.gateways = new ListenerSecurity(host);
    this.leafnodes = new ListenerSecurity(host, (tls) => revocation.checkFor(tls, "leafnode"));
    this.mqtt = new ListenerSecurity(host, (tls) => revocation.checkFor(tls, "client"));
    this.httpGateway = new ListenerSecurity(host);
    this.prepare(options).commit();
  }

  /** In the same order as `Read.listeners`. */
  get #listeners(): readonly ListenerSecurity[] {
    return [
      this.clients,
      this.websockets,
      this.routes,
      this.gateways,
      this.leafnodes,
      this.mqtt,
      this.httpGateway,
    ];
  }

  /**
   * Reads the files that the options name, without applying them. Throws StartError if a file is
   * missing or invalid.
   */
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
          this.#renewHttp("Monitoring", this.pagesListener, this.pages);
          this.#renewHttp("The HTTP gateway", this.httpGatewayListener, this.httpGatewaySettings);
        }
      },
    };
  }

  /**
   * Returns the settings for dialling another server. With null options, its certificate is
   * verified against the system's CAs.
   */
  dialTlsSettings(options: DialTlsOptions | null): DialTlsSettings {
    const known = options === null ? undefined : this.#dialled.get(dialKey(options));
    return {
      settings: known?.settings ?? trustsAnyCertificate,
      pinnedKeys: options?.pinnedKeys ?? [],
      timeoutMillis: tlsTimeoutMillis(options),
      checkPeer: this.revocation.checkFor(options, "hub"),
    };
  }

  /** The settings for requests to an account server. Null selects the host's defaults. */
  get resolver(): TlsSettings | null {
    return this.#resolver?.settings ?? null;
  }

  /** The settings for the monitoring endpoints, which do not require client certificates. */
  get pages(): HttpsSettings | null {
    return httpsSettingsOf(this.clients);
  }

  get httpGatewaySettings(): HttpsSettings | null {
    return httpsSettingsOf(this.httpGateway);
  }

  #renewHttp(name: string, listener: HttpListener | null, settings: HttpsSettings | null): void {
    const failure = failureOf(() => {
      if (settings) {
        listener?.renewTls(settings);
      }
    });
    if (failure !== null) {
      this.#host.log.error(
        `${name} stopped while replacing its TLS certificate: ${failure.message}`,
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

  get #credentials(): readonly ClientCredential[] {
    const ofListeners = this.#listeners.flatMap(
      ({ credentials }) => credentials?.credentials ?? [],
    );
    return [...ofListeners, this.#resolver, ...this.#dialled.values()].flatMap((one) => one ?? []);
  }

  get serverOnlyCertificates(): readonly ServerOnlyCertificate[] {
    return serverOnlyCertificates(this.#options, this.#dialled);
  }

  get warnings(): ReadonlySet<string> {
    return new Set(this.diagnostics.keys());
  }

  /** The severity that each of `warnings` has in a configuration check. */
  get diagnostics(): ReadonlyMap<string, "warning" | "note"> {
    const ofFiles = this.#credentials.flatMap(({ warnings }) => warnings);
    return new Map([
      ...ofFiles.map((text) => [text, "warning"] as const),
      ...this.serverOnlyCertificates.map(
        ({ file, severity, problem, advice }) =>
          [`TLS certificate ${file}: ${problem}; ${advice}`, severity] as const,
      ),
    ]);
  }

  get earliestExpiryMillis(): number | null {
    const all = this.#credentials.flatMap(({ details }) => details ?? []);
    return all.length === 0
      ? null
      : Math.min(...all.map((certificate) => certificate.expiresAtMillis));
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

  /** Logs the TLS notices that follow the client listen address at start-up. */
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
  ciphers: defaultCiphers,
};

function readAll(options: Options, host: Host): Read {
  const { tls, websocket, cluster, gateway, leafnodes, mqtt, operatorMode } = options;
  const listeners = [
    tls,
    websocket?.tls,
    cluster?.tls,
    gateway?.tls,
    leafnodes?.tls,
    mqtt?.tls,
    options.httpGateway?.tls,
  ];
  return {
    listeners: listeners.map((of) => readCredentials(of ?? null, host)),
    resolver: readClientCredential(operatorMode?.resolverTls ?? null, host),
    dialled: readDialCredentials(options, host),
  };
}

function httpsSettingsOf({ credentials }: ListenerSecurity): HttpsSettings | null {
  const [first, ...others] = credentials?.credentials.map(({ settings }) => settings) ?? [];
  return first === undefined ? null : [first, ...others];
}

function settingsOf(dialled: DialCredentials): readonly TlsSettings[] {
  return [...dialled.values()].map(({ settings }) => settings);
}
