// Validates the certificate policies of a chain (RFC 5280, 6.1). The server asks for no particular
// policy, so they matter only if a certificate requires that some policy runs through the chain.

import type { CertificateFields, PolicyFields } from "./certificate-fields.ts";

const anyPolicy = "2.5.29.32.0";

/** `chain` begins with the peer's certificate, and omits the trusted one, which does not count. */
export function satisfiesPolicies(chain: readonly CertificateFields[]): boolean {
  /** The policies that the next certificate may continue. */
  let expected: ReadonlySet<string> = new Set([anyPolicy]);
  // How many more certificates may follow before each restriction applies.
  let untilExplicit = Number.POSITIVE_INFINITY;
  let untilNoMapping = Number.POSITIVE_INFINITY;
  let untilNoAny = Number.POSITIVE_INFINITY;
  const [peer, ...authorities] = chain;
  for (const { policies, encodedIssuer, encodedSubject } of authorities.toReversed()) {
    if (policies.mappings.flat().includes(anyPolicy)) {
      return false;
    }
    const isSelfIssued = encodedIssuer === encodedSubject;
    const valid = continued(expected, policies, untilNoAny > 0 || isSelfIssued);
    expected = mapped(valid, policies, untilNoMapping > 0);
    const step = isSelfIssued ? 0 : 1;
    untilExplicit = Math.min(untilExplicit - step, policies.requireExplicitAfter);
    untilNoMapping = Math.min(untilNoMapping - step, policies.inhibitMappingAfter);
    untilNoAny = Math.min(untilNoAny - step, policies.inhibitAnyAfter);
  }
  const isRequired = untilExplicit <= 1 || peer?.policies.requireExplicitAfter === 0;
  return (
    peer === undefined || !isRequired || continued(expected, peer.policies, untilNoAny > 0).size > 0
  );
}

/** The expected policies that a certificate asserts. */
function continued(
  expected: ReadonlySet<string>,
  { asserted }: PolicyFields,
  allowsAny: boolean,
): ReadonlySet<string> {
  const named = asserted.filter(
    (policy) => policy !== anyPolicy && (expected.has(policy) || expected.has(anyPolicy)),
  );
  return new Set(allowsAny && asserted.includes(anyPolicy) ? [...named, ...expected] : named);
}

/** Replaces each mapped policy with its equivalents, or drops it if mapping is inhibited. */
function mapped(
  valid: ReadonlySet<string>,
  { mappings }: PolicyFields,
  allowsMapping: boolean,
): ReadonlySet<string> {
  const kept = valid.difference(new Set(mappings.map(([from]) => from)));
  const equivalents = mappings.flatMap(([from, to]) =>
    allowsMapping && valid.has(from) ? to : [],
  );
  return kept.union(new Set(equivalents));
}
