// Whether a server that comes in by a route or gateway is one of ours by its certificate: it is for an address that is
// configured here, or names the user that servers log in with.

import { alternativeNames, userOfCertificate } from "../auth/certificate-user.ts";
import type { LinkUrl, MeshOptions } from "../config/options/link-options.ts";
import type { PeerCertificate } from "../ports/tls.ts";

/** Null: its certificate is not asked for that, and a password may be. `urls` are those of the servers that are dialled. */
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
  const names = alternativeNames(certificate.alternativeNames);
  const isForUrl = names.some(
    ([kind, name]) => kind === "DNS" && urls.some(({ host }) => isFor(name, host)),
  );
  if (tlsChecksKnownUrls && isForUrl) {
    return true;
  }
  const users = new Map(login === null ? [] : [[login.user, { name: login.user }] as const]);
  return mapsUsers && userOfCertificate(certificate, users) !== null;
}

/** A `*` stands for the first label, whole. */
function isFor(name: string, host: string): boolean {
  const labels = name.toLowerCase().split(".");
  const wanted = host.toLowerCase().split(".");
  return (
    labels.length === wanted.length &&
    labels.every((label, index) => label === wanted[index] || (index === 0 && label === "*"))
  );
}
