// Authenticates a server that connects to the route or gateway port, by its certificate or by the configured user and password.

import { isSameText, Password } from "../auth/password.ts";
import type { LinkUrl, MeshOptions } from "../config/options/link-options.ts";
import type { Host } from "../ports/host.ts";
import type { PeerCertificate } from "../ports/tls-session.ts";
import { isKnownCertificate } from "./known-certificate.ts";
import type { LinkConnect } from "./link-connect.ts";

export interface MeshLoginRules {
  readonly options: MeshOptions;
  /** The configured addresses of other servers, for `verify_cert_and_check_known_urls`. */
  readonly urls: readonly LinkUrl[];
  readonly crypto: Host["crypto"];
}

/** Returns a promise if the password is a bcrypt hash. */
export function authenticateServer(
  { user, password }: LinkConnect,
  certificate: PeerCertificate | null,
  { options, urls, crypto }: MeshLoginRules,
): boolean | Promise<boolean> {
  const { login } = options;
  const isKnown = isKnownCertificate(certificate, options, urls);
  if (isKnown !== null || login === null) {
    return isKnown ?? true;
  }
  const isUser = isSameText(user, login.user, crypto);
  const matches = new Password(login.password, crypto).matches(password);
  return typeof matches === "boolean"
    ? isUser && matches
    : matches.then((isRight) => isUser && isRight);
}
