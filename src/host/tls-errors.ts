// Translates the TLS library's protocol errors into the messages that nats-server logs. Errors about the peer's
// certificate are in peer-verification.ts.

const reasons: readonly (readonly [string, string])[] = [
  ["NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"],
  ["NO_SHARED_GROUP", "tls: no key exchanges supported by both client and server"],
  ["UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"],
  ["HTTP_REQUEST", "tls: first record does not look like a TLS handshake"],
  ["HTTPS_PROXY_REQUEST", "tls: first record does not look like a TLS handshake"],
  ["WRONG_VERSION_NUMBER", "tls: first record does not look like a TLS handshake"],
  ["ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"],
  ["ALERT_UNKNOWN_CA", "remote error: tls: unknown certificate authority"],
  ["ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: unknown certificate"],
  ["ALERT_CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"],
  ["ALERT_CERTIFICATE_REQUIRED", "remote error: tls: certificate required"],
];

/** `cause` is null if the peer just closed the connection. */
export function handshakeError(cause: Error | null): string {
  if (cause === null) {
    return "EOF";
  }
  const code = "code" in cause ? String(cause.code) : "";
  const description = `${code} ${cause.message}`;
  const own = /OPENSSL_internal:(\w+)/.exec(cause.message)?.[1]?.toLowerCase();
  return (
    reasons.find(([sign]) => description.includes(sign))?.[1] ??
    (own === undefined ? cause.message || code : `tls: ${own.replaceAll("_", " ")}`)
  );
}
