// Turns TLS settings into the options and contexts that Bun takes. A context is built once for all
// connections that share the settings.

import { constants, X509Certificate } from "node:crypto";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { CertificateInfo, SettingsInfo, TlsSettings } from "../../ports/tls.ts";
import { loadNodeTls } from "../libraries.ts";
import { codeOf } from "../network/bun-socket.ts";
import { isForHost } from "./certificate-names.ts";
import { allowsUsage } from "./extended-key-usage.ts";
import { authoritiesOf, trustedPem } from "./trusted-authorities.ts";

const contexts: WeakMap<TlsSettings, unknown> = new WeakMap();
const invalidCa = "failed to parse root ca certificate";

/** BoringSSL checks this usage within the handshake, and Bun has no way to overrule it. */
export const keyUsageAdvice =
  "lacks the key usage digitalSignature, without which Midge does not accept it from a client or server: reissue it with keyUsage=digitalSignature,keyEncipherment";
/**
 * The DER of the key usage extension in hex, if its first bit, digitalSignature, is clear. The
 * parts are the ID, the optional critical flag, and the headers of an octet string and a bit
 * string.
 */
const usageWithoutSignature = /0603551d0f(?:0101ff)?040[45]030[23]0[0-7][0-7]/;

/** The forms of PKCS #8, and of OpenSSL's traditional keys. */
const encryptedKey = /^(?:-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: 4,ENCRYPTED)/m;

/** These are the messages of nats-server, where it has the same error. */
const errors: Readonly<Record<string, string>> = {
  ERR_OSSL_X509_KEY_VALUES_MISMATCH: "tls: private key does not match public key",
  ERR_OSSL_X509_KEY_TYPE_MISMATCH: "tls: private key type does not match public key type",
  ERR_SSL_KEY_USAGE_BIT_INCORRECT: `tls: the certificate ${keyUsageAdvice}`,
  ERR_OSSL_PEM_NO_START_LINE: "tls: failed to find any PEM data in certificate or key input",
};

/** The options that contexts and `fetch` have in common. */
export function tlsOptions(settings: TlsSettings): object {
  const { certificate, key, authorities, verifiesPeer, ciphers = [], curves = [] } = settings;
  return {
    ...(certificate === null ? {} : { cert: certificate }),
    ...(key === null ? {} : { key }),
    // Reading the system's CAs takes tens of milliseconds, so it is skipped where no peer is
    // verified.
    ...(authorities === null && !verifiesPeer ? {} : { ca: trustedPem(settings) }),
    ...(ciphers.length === 0 ? {} : { ciphers: ciphers.join(":") }),
    ...(curves.length === 0 ? {} : { ecdhCurve: curves.join(":") }),
    // Every certificate in the CA file is a trust anchor, not only the self-signed ones.
    allowPartialTrustChain: true,
    // A resumed session skips verification, and would outlive the peer's certificate. Bun resumes
    // by tickets only.
    secureOptions: verifiesPeer ? constants.SSL_OP_NO_TICKET : 0,
  };
}

/** Throws if the settings are unusable; `examineSettings` finds that out beforehand. */
export function secureContext(settings: TlsSettings): unknown {
  let context = contexts.get(settings);
  if (context === undefined) {
    const minVersion = `TLSv${settings.minVersion}` as const;
    context = loadNodeTls().createSecureContext({ ...tlsOptions(settings), minVersion }).context;
    contexts.set(settings, context);
  }
  return context;
}

export function examineSettings(settings: TlsSettings): Result<SettingsInfo, string> {
  const authorities = settings.authorities === null ? null : authoritiesOf(settings);
  if (authorities?.usablePem === "") {
    return refused(invalidCa);
  }
  // Bun would take an empty text for no key, and then fail every handshake.
  if (settings.key === "") {
    return refused("tls: the key file is empty");
  }
  try {
    secureContext(settings);
    return accepted({
      certificate: settings.certificate === null ? null : infoOf(settings.certificate),
      damagedAuthorityLines: authorities?.damagedLines ?? [],
    });
  } catch (failure) {
    if (encryptedKey.test(settings.key ?? "")) {
      return refused('tls: the private key is encrypted: decrypt it with "openssl pkey -in FILE"');
    }
    const error = failure instanceof Error ? failure : new Error(String(failure));
    return refused(
      error.message === "Invalid CA" ? invalidCa : (errors[codeOf(error)] ?? error.message),
    );
  }
}

function infoOf(pem: string): CertificateInfo {
  const certificate = new X509Certificate(pem);
  return {
    expiresAtMillis: Date.parse(certificate.validTo),
    warning: omitsDigitalSignature(certificate) ? keyUsageAdvice : null,
    lacksClientAuth: !allowsUsage(certificate.keyUsage, "clientAuth"),
    isFor: (hostName: string): boolean => isForHost(certificate, hostName),
  };
}

/**
 * node:crypto does not expose the key usage. A search is exact enough for a warning, and avoids
 * loading the ASN.1 parser at every start.
 */
function omitsDigitalSignature({ raw }: X509Certificate): boolean {
  return usageWithoutSignature.test(raw.toString("hex"));
}
