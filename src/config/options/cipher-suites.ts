// Maps the cipher suite and curve names used in configurations to OpenSSL names. Null marks those
// that this runtime lacks.

interface CipherSuite {
  readonly openssl: string | null;
  readonly isSafe: boolean;
}

const safe = (openssl: string): CipherSuite => ({ openssl, isSafe: true });
const weak = (openssl: string | null): CipherSuite => ({ openssl, isSafe: false });

/** The TLS 1.3 suites. They are always enabled and cannot be selected individually. */
export const tls13Suites: ReadonlySet<string> = new Set([
  "TLS_AES_128_GCM_SHA256",
  "TLS_AES_256_GCM_SHA384",
  "TLS_CHACHA20_POLY1305_SHA256",
]);

export const cipherSuites: ReadonlyMap<string, CipherSuite> = new Map([
  ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", safe("ECDHE-ECDSA-AES128-GCM-SHA256")],
  ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", safe("ECDHE-RSA-AES128-GCM-SHA256")],
  ["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", safe("ECDHE-ECDSA-AES256-GCM-SHA384")],
  ["TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", safe("ECDHE-RSA-AES256-GCM-SHA384")],
  ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", safe("ECDHE-ECDSA-CHACHA20-POLY1305")],
  ["TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", safe("ECDHE-RSA-CHACHA20-POLY1305")],
  ["TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", safe("ECDHE-ECDSA-AES128-SHA")],
  ["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", safe("ECDHE-RSA-AES128-SHA")],
  ["TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", safe("ECDHE-ECDSA-AES256-SHA")],
  ["TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA", safe("ECDHE-RSA-AES256-SHA")],
  ["TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", weak("ECDHE-ECDSA-AES128-SHA256")],
  ["TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", weak("ECDHE-RSA-AES128-SHA256")],
  ["TLS_RSA_WITH_AES_128_GCM_SHA256", weak("AES128-GCM-SHA256")],
  ["TLS_RSA_WITH_AES_256_GCM_SHA384", weak("AES256-GCM-SHA384")],
  ["TLS_RSA_WITH_AES_128_CBC_SHA", weak("AES128-SHA")],
  ["TLS_RSA_WITH_AES_256_CBC_SHA", weak("AES256-SHA")],
  ["TLS_RSA_WITH_3DES_EDE_CBC_SHA", weak("DES-CBC3-SHA")],
  ["TLS_RSA_WITH_AES_128_CBC_SHA256", weak(null)],
  ["TLS_RSA_WITH_RC4_128_SHA", weak(null)],
  ["TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", weak(null)],
  ["TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", weak(null)],
  ["TLS_ECDHE_RSA_WITH_RC4_128_SHA", weak(null)],
]);

/** The suites of a tls block without `cipher_suites`. The runtime's own list has weak ones. */
export const defaultCiphers: readonly string[] = [...cipherSuites.values()].flatMap(
  ({ openssl, isSafe }) => (isSafe && openssl !== null ? [openssl] : []),
);

export const curves: ReadonlyMap<string, string | null> = new Map([
  ["X25519", "X25519"],
  ["CurveP256", "P-256"],
  ["CurveP384", "P-384"],
  ["CurveP521", "P-521"],
  ["X25519MLKEM768", "X25519MLKEM768"],
  ["SecP256r1MLKEM768", null],
  ["SecP384r1MLKEM1024", null],
]);
