// Reads the certificates that a peer sent after its own from BoringSSL's serialized session.
// `getPeerCertificate` reports only one issuer of each certificate, although the peer may
// have sent an expired one before its renewal.

/** `certChain [19]` in the SSLSession structure, which ssl_asn1.cc defines. */
const chainTag = 0xb3;
const longForm = 0x80;

interface Element {
  readonly tag: number;
  readonly whole: Uint8Array;
  readonly content: Uint8Array;
}

/** Returns each certificate in DER. Empty if the session has none, or has an unknown form. */
export function certificatesInSession(session: Uint8Array): readonly Uint8Array[] {
  const [outer] = elementsIn(session);
  const chain = outer && elementsIn(outer.content).find(({ tag }) => tag === chainTag);
  return chain === undefined ? [] : elementsIn(chain.content).map(({ whole }) => whole);
}

/** Consecutive DER elements with tags below 31, up to the first incomplete one. */
function elementsIn(bytes: Uint8Array): readonly Element[] {
  const found: Element[] = [];
  for (let at = 0; at + 2 <= bytes.length;) {
    const [tag = 0, first = 0] = bytes.subarray(at, at + 2);
    const start = at + 2 + (first < longForm ? 0 : first - longForm);
    const length =
      first < longForm
        ? first
        : bytes.subarray(at + 2, start).reduce((sum, byte) => sum * 256 + byte, 0);
    const end = start + length;
    if (end > bytes.length) {
      break;
    }
    found.push({ tag, whole: bytes.subarray(at, end), content: bytes.subarray(start, end) });
    at = end;
  }
  return found;
}
