// Builds the chains from a peer's certificate to a trusted CA. Bun reports only the certificates
// that the peer sent, including unrelated ones, and not the chain that the TLS library verified.
// The library tries only one issuer for each certificate, although several CAs may have its name.

import { X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate } from "node:tls";
import type { TlsSettings } from "../../ports/tls.ts";
import { type ChainRules, isCurrent, isValidChain } from "./chain-rules.ts";
import { certificatesInSession } from "./session-certificates.ts";
import { authoritiesOf } from "./trusted-authorities.ts";

type Chain = readonly X509Certificate[];

/** The certificates that are read from a peer. */
const maxChainLength = 16;
/** The signatures that are verified in search of one peer's certificate chains. */
const maxSignatureChecks = 32;

/** The certificates that the peer sent, its own first. */
export function presentedCertificates(
  peer: DetailedPeerCertificate | undefined,
  session: Uint8Array = new Uint8Array(0),
): readonly X509Certificate[] {
  const found: X509Certificate[] = [];
  let last = peer;
  while (last?.raw !== undefined && found.length < maxChainLength) {
    found.push(new X509Certificate(last.raw));
    // A self-signed certificate is its own issuer.
    const next: DetailedPeerCertificate | undefined = last.issuerCertificate;
    last = next === last ? undefined : next;
  }
  const omitted = certificatesInSession(session)
    .slice(0, found.length === 0 ? 0 : maxChainLength)
    .filter((der) => !found.some(({ raw }) => raw.equals(der)));
  return [...found, ...omitted.map((der) => new X509Certificate(der))].slice(0, maxChainLength);
}

export function hasValidChain(presented: Chain, settings: TlsSettings, rules: ChainRules): boolean {
  return signedChains(presented, settings).some((chain) => isValidChain(chain, rules));
}

/**
 * The chain of a peer that has been accepted, from its certificate to a trusted one. Empty if none
 * is found.
 */
export function acceptedChain(presented: Chain, settings: TlsSettings, rules: ChainRules): Chain {
  const chains = signedChains(presented, settings).toArray();
  // Validation is slow, and BoringSSL accepts a few chains that do not pass it.
  const valid = chains.length > 1 ? chains.find((chain) => isValidChain(chain, rules)) : undefined;
  return valid ?? chains[0] ?? [];
}

/**
 * Yields the chains of current CAs that end at a trusted certificate, in which each certificate is
 * signed by the next. Key identifiers are ignored, because they may change when a CA is renewed.
 */
function* signedChains(presented: Chain, settings: TlsSettings): Generator<Chain> {
  const [peer, ...others] = presented;
  if (peer === undefined) {
    return;
  }
  const trusted = authoritiesOf(settings).certificates;
  const isTrusted = ({ raw }: X509Certificate): boolean =>
    trusted.some((one) => one.raw.equals(raw));
  const candidates = [...trusted, ...others.filter((one) => one.ca && !isTrusted(one))];
  let checks = 0;
  // The loop also visits the chains that it appends, so shorter chains come first.
  const chains: Chain[] = [[peer]];
  for (const chain of chains) {
    const last = chain.at(-1) ?? peer;
    if (isTrusted(last)) {
      yield chain;
      continue;
    }
    for (const issuer of candidates.filter((one) => mayFollow(chain, last, one))) {
      checks += 1;
      if (checks <= maxSignatureChecks && last.verify(issuer.publicKey)) {
        chains.push([...chain, issuer]);
      }
    }
  }
}

function mayFollow(chain: Chain, last: X509Certificate, issuer: X509Certificate): boolean {
  const isSameCa = (other: X509Certificate): boolean =>
    other.subject === issuer.subject &&
    other.subjectAltName === issuer.subjectAltName &&
    other.publicKey.equals(issuer.publicKey);
  return (
    (last.issuer === issuer.subject || last.checkIssued(issuer)) &&
    isCurrent(issuer) &&
    !chain.some(isSameCa)
  );
}
