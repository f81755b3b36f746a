// Decides whether a peer's certificate chain passes `ocsp_peer`: every certificate that names a
// responder needs a current response with the status "good". The log lines, reasons and events are
// those of nats-server.

import { loggable } from "../../base/loggable.ts";
import { type Result, refused } from "../../base/result.ts";
import type { OcspPeerOptions } from "../../config/options/ocsp-options.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import type { Clock } from "../../ports/clock.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Log } from "../../ports/log.ts";
import type { ChainLink, Ocsp, OcspAssertion, OcspCertificate } from "../../ports/ocsp.ts";
import { responseIn } from "./cache-file.ts";
import { RequestQueue } from "./request-queue.ts";
import type { ResponseCache } from "./response-cache.ts";

/** A hub is the server that a leaf node remote dials. */
export type PeerRole = "client" | "leafnode" | "hub";

export interface OcspEvent {
  /** The tokens after `$SYS.SERVER.<id>`. */
  readonly subject: string;
  readonly type: string;
  readonly body: object;
}

interface OcspVerifierDeps {
  readonly ocsp: Ocsp;
  readonly cache: ResponseCache;
  readonly s2: S2Codec;
  readonly clock: Pick<Clock, "wallMillis">;
  readonly log: Log;
  readonly publish: (event: OcspEvent) => void;
}

export class OcspVerifier {
  readonly #deps: OcspVerifierDeps;
  readonly #requests: RequestQueue;
  /**
   * The checks in progress, by certificate and options, so that clients that reconnect together
   * cause one request.
   */
  readonly #running: Map<string, Promise<string | null>> = new Map();

  constructor(deps: OcspVerifierDeps) {
    this.#deps = deps;
    this.#requests = new RequestQueue(deps.ocsp, deps.clock);
  }

  /**
   * Returns the reason for rejecting the peer, or null. The chain ends with a trusted certificate,
   * which is not checked.
   */
  async check(
    chain: readonly Uint8Array[],
    options: OcspPeerOptions,
    role: PeerRole,
  ): Promise<string | null> {
    const { ocsp, log, publish } = this.#deps;
    const rejection = `${role === "hub" ? "server" : "client"} not OCSP valid`;
    const [peer, ...issuers] = chain.map((der) => ocsp.describe(der));
    // The chain is rebuilt after the handshake, so it could lead through an extra certificate that
    // the TLS library ignored.
    if (peer === undefined || issuers.slice(0, -1).some(({ isCa }) => !isCa)) {
      log.error("Peer has no verified certificate chain, rejecting OCSP peer");
      return rejection;
    }
    let certificate = peer;
    for (const issuer of issuers) {
      const reason = await this.#checkLink({ certificate, issuer }, options);
      if (reason !== null) {
        publish({
          subject: "OCSP.PEER.LINK.INVALID",
          type: "io.nats.server.advisory.v1.ocsp_peer_link_invalid",
          body: { link: certificateJson(certificate), peer: certificateJson(peer), reason },
        });
        const kind = role === "client" ? "Client" : "Leafnode";
        publish({
          subject: "OCSP.PEER.CONN.REJECT",
          type: "io.nats.server.advisory.v1.ocsp_peer_reject",
          body: { kind, peer: certificateJson(peer), reason: rejection },
        });
        return rejection;
      }
      certificate = issuer;
    }
    return null;
  }

  async #checkLink(link: ChainLink, options: OcspPeerOptions): Promise<string | null> {
    if (link.certificate.responders.length === 0) {
      return null;
    }
    const key = JSON.stringify([link.certificate.fingerprint, options]);
    let running = this.#running.get(key);
    if (running === undefined) {
      running = this.#linkError(link, options).finally(() => this.#running.delete(key));
      this.#running.set(key, running);
    }
    const reason = await running;
    if (reason !== null && options.onlyWarns) {
      this.#deps.log.warn(`OCSP verify fail for ${labelOf(link)} but WarnOnly is true so allowing`);
      return null;
    }
    return reason;
  }

  async #linkError(link: ChainLink, options: OcspPeerOptions): Promise<string | null> {
    const { cache, log } = this.#deps;
    const cached = await this.#cachedAssertion(link);
    if (cached !== null && this.#isCurrent(cached, options)) {
      cache.recordHit();
      return this.#statusError(link, cached, options);
    }
    cache.recordMiss(link.certificate.fingerprint);
    const response = await this.#request(link, options);
    if (response.ok) {
      return this.#responseError(link, response.value, options);
    }
    log.warn(
      `Attempt to obtain OCSP response from CA responder for ${labelOf(link)} failed: ${loggable(response.refusal)}`,
    );
    if (options.allowsUnreachable && !options.onlyWarns) {
      const text = `Failed to obtain OCSP CA response for ${labelOf(link)} but AllowWhenCAUnreachable set`;
      if (cached?.status !== "revoked") {
        log.warn(`${text}; no cached revocation so allowing`);
        return null;
      }
      log.warn(`${text}; cached revocation exists so rejecting`);
    }
    return "Failed OCSP response fetch";
  }

  /** A response from the cache file is verified when it is first used. */
  async #cachedAssertion(link: ChainLink): Promise<OcspAssertion | null> {
    const cached = this.#deps.cache.find(link.certificate.fingerprint);
    if (cached?.assertion === null) {
      const verified = await this.#deps.ocsp.verify(responseIn(cached.record, this.#deps.s2), link);
      cached.assertion = verified.ok ? verified.value : null;
    }
    return cached?.assertion ?? null;
  }

  async #request(link: ChainLink, options: OcspPeerOptions): Promise<Result<Uint8Array, string>> {
    let lastError = "";
    for (const responder of link.certificate.responders) {
      const response = await this.#requests.request(
        responder,
        link,
        options.responderTimeoutMillis,
      );
      if (response.ok) {
        return response;
      }
      lastError = response.refusal;
    }
    return refused(`exhausted OCSP responders: ${lastError}`);
  }

  /** Validates a new response, and caches it if it is authentic and current. */
  async #responseError(
    link: ChainLink,
    response: Uint8Array,
    options: OcspPeerOptions,
  ): Promise<string | null> {
    const { ocsp, cache, log } = this.#deps;
    const verified = await ocsp.verify(response, link);
    if (!verified.ok) {
      if (verified.refusal.kind === "invalid") {
        log.error(
          `Could not parse OCSP CA response for ${labelOf(link)}: ${loggable(verified.refusal.message)}`,
        );
        return "Failed OCSP response parse";
      }
      const reason = `Invalid OCSP response delegation: ${loggable(link.certificate.subject)}`;
      log.warn(reason);
      return reason;
    }
    if (!this.#isCurrent(verified.value, options)) {
      log.warn(`New OCSP CA response obtained for ${labelOf(link)} but not current`);
      return "OCSP response not in effectivity window";
    }
    cache.store(link.certificate, response, verified.value);
    return this.#statusError(link, verified.value, options);
  }

  #statusError(
    link: ChainLink,
    { status }: OcspAssertion,
    options: OcspPeerOptions,
  ): string | null {
    if (status === "good" || (status === "unknown" && options.allowsUnknown)) {
      return null;
    }
    this.#deps.log.warn(`OCSP verify fail for ${labelOf(link)} with CA status [${status}]`);
    return `Invalid OCSP response status: ${status}`;
  }

  #isCurrent(
    { thisUpdateMillis, nextUpdateMillis }: OcspAssertion,
    { clockSkewMillis, defaultLifetimeMillis }: OcspPeerOptions,
  ): boolean {
    const now = this.#deps.clock.wallMillis();
    const endMillis = nextUpdateMillis ?? thisUpdateMillis + defaultLifetimeMillis;
    return thisUpdateMillis - clockSkewMillis <= now && now <= endMillis + clockSkewMillis;
  }
}

function labelOf({ certificate }: ChainLink): string {
  return `[${loggable(certificate.subject)}]`;
}

function certificateJson({ subject, issuer, fingerprint, der }: OcspCertificate): object {
  return {
    subject: omitEmpty(subject),
    issuer: omitEmpty(issuer),
    fingerprint,
    raw: der.toBase64(),
  };
}
