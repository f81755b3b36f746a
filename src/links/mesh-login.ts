// Authenticates a server that connects to the route or gateway port, by its certificate or by the
// configured user and password.

import { userOfCertificate } from "../auth/certificate-user.ts";
import type { SecretMatch } from "../auth/hash-checks.ts";
import { type CurrentPassword, isSameText } from "../auth/password.ts";
import type { Connection } from "../broker/connection/connection.ts";
import type { LinkUrl, MeshOptions } from "../config/options/link-options.ts";
import { dnsNamesIn, matchesHostName } from "../formats/alternative-names.ts";
import type { Host } from "../ports/host.ts";
import type { PeerCertificate } from "../ports/tls-session.ts";
import { violation } from "../protocol/violation.ts";
import type { LinkConnect } from "./link-connect.ts";

export interface MeshLoginRules {
  readonly options: MeshOptions;
  /** The configured addresses of other servers, for `verify_cert_and_check_known_urls`. */
  readonly urls: readonly LinkUrl[];
  readonly crypto: Host["crypto"];
  readonly password: CurrentPassword;
  /** Decides on a server if no login is configured. The default is to admit it. */
  readonly admitsAnonymous?: (peer: Pick<Connection, "host" | "tls">) => boolean;
}

/** Returns a promise if the password is a bcrypt hash. */
export function authenticateServer(
  { user, password }: Pick<LinkConnect, "user" | "password">,
  { host, tls }: Pick<Connection, "host" | "tls">,
  { options, urls, crypto, password: configured, admitsAnonymous }: MeshLoginRules,
): SecretMatch {
  const { login } = options;
  const isKnown = isKnownCertificate(tls?.peerCertificate ?? null, options, urls);
  if (isKnown !== null || login === null) {
    return isKnown ?? admitsAnonymous?.({ host, tls }) ?? true;
  }
  const isUser = isSameText(user, login.user, crypto);
  const claimant = { address: host, isUrgent: true };
  return configured.of(login.password, crypto).matchesFor(isUser, password, claimant);
}

/** Closes an accepted route or gateway if its credentials are no longer valid after a reload. */
export function reauthenticateServer(
  link: { readonly connection: Connection; readonly connect: LinkConnect | null; refuse(): void },
  rules: MeshLoginRules,
): void {
  const { connection, connect } = link;
  const decide = (isValid: boolean): void => {
    if (!isValid && !connection.isClosed) {
      link.refuse();
    }
  };
  const result = connect === null || authenticateServer(connect, connection, rules);
  if (result === null) {
    connection.sendViolation(violation.loginUnavailable);
  } else if (typeof result === "boolean") {
    decide(result);
  } else {
    result.then(decide, () => decide(false));
  }
}

/**
 * Authenticates an inbound route or gateway by its certificate, which must match the host of a
 * configured URL or name the configured user. Returns null if certificate authentication is not
 * configured, so that a password may apply. `urls` are the configured peer URLs.
 */
export function isKnownCertificate(
  certificate: PeerCertificate | null,
  { tls, tlsChecksKnownUrls, login }: Pick<MeshOptions, "tls" | "tlsChecksKnownUrls" | "login">,
  urls: readonly LinkUrl[],
): boolean | null {
  const mapsUsers = tls?.mapsUsers === true;
  if (!mapsUsers && !tlsChecksKnownUrls) {
    return null;
  }
  if (certificate === null) {
    return false;
  }
  const isForUrl = dnsNamesIn(certificate.alternativeNames).some((name) =>
    urls.some(({ host }) => matchesHostName(name, host)),
  );
  if (tlsChecksKnownUrls && isForUrl) {
    return true;
  }
  const users = new Map(login === null ? [] : [[login.user, { name: login.user }] as const]);
  return mapsUsers && userOfCertificate(certificate, users) !== null;
}
