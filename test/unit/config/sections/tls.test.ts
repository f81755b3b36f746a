import { describe, expect, test } from "bun:test";
import type { Flags } from "../../../../src/config/flags.ts";
import { defaultTlsOptions, type TlsOptions } from "../../../../src/config/options/tls-options.ts";
import { configured, errorOf, messageOf, optionsOf } from "../loading.ts";

const files = "cert_file: a.pem, key_file: a.key";
const plain: TlsOptions = {
  ...defaultTlsOptions,
  location: "t.conf:1:0",
  certificates: [{ certificate: "a.pem", key: "a.key" }],
};

describe("the tls block", () => {
  const keys: readonly (readonly [string, Partial<TlsOptions>])[] = [
    ["", {}],
    ["ca_file: ca.pem, verify: true", { authorityFile: "ca.pem", verifiesClients: true }],
    ["verify_and_map: true", { mapsUsers: true, verifiesClients: true }],
    ["timeout: 0.5", { timeoutMillis: 500 }],
    ['timeout: "3s"', { timeoutMillis: 3000 }],
    ['min_version: "1.3"', { minVersion: "1.3" }],
    ["connection_rate_limit: 7", { connectionRateLimit: 7 }],
    [`pinned_certs: ["${"aB".repeat(32)}"]`, { pinnedKeys: ["ab".repeat(32)] }],
    ["handshake_first: true", { handshakeFirst: true }],
    ["first: auto", { handshakeFirst: true, fallbackMillis: 50 }],
    ['immediate: "300ms"', { handshakeFirst: true, fallbackMillis: 300 }],
    ["first: off", {}],
    ["curve_preferences: [CurveP384, X25519]", { curves: ["P-384", "X25519"] }],
    [
      "cipher_suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_AES_128_GCM_SHA256]",
      { ciphers: ["ECDHE-RSA-AES128-GCM-SHA256"] },
    ],
    [
      "allow_insecure_cipher_suites: true, cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA]",
      { ciphers: ["AES128-SHA"] },
    ],
    ["cipher_suites: [TLS_AES_128_GCM_SHA256]", { minVersion: "1.3" }],
    ["insecure: true, ocsp_peer: false", {}],
  ];
  test.each(keys)("%j is read", (block, change) => {
    expect(optionsOf(`tls { ${files}, ${block} }`).tls).toEqual({ ...plain, ...change });
  });

  test("may have several certificates", () => {
    const pairs = "{cert_file: a, key_file: b}, {cert_file: c, key_file: d}";
    expect(optionsOf(`tls { certs: [${pairs}] }`).tls?.certificates).toEqual([
      { certificate: "a", key: "b" },
      { certificate: "c", key: "d" },
    ]);
  });

  const faults: readonly (readonly [string, string])[] = [
    ["mqtt { tls {} }", "1:7: missing 'cert_file' and 'key_file' in TLS configuration"],
    ["tls { cert_file: a }", "1:0: missing 'key_file' in TLS configuration"],
    ["tls { key_file: a }", "1:0: missing 'cert_file' in TLS configuration"],
    [
      `tls { ${files}, certs: [{cert_file: a, key_file: b}] }`,
      "1:0: error parsing tls config, cannot combine 'cert_file' option with 'certs' option",
    ],
    [`tls { ${files}, foo: 1 }`, '1:41: unknown field "foo"'],
    [`tls { ${files}, cipher_suites: [FOO] }`, "1:57: unrecognized cipher FOO"],
    [
      `tls { ${files}, cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA] }`,
      "1:0: insecure cipher suites configured without 'allow_insecure_cipher_suites' option set: TLS_RSA_WITH_AES_128_CBC_SHA",
    ],
    [
      `tls { ${files}, curve_preferences: [SecP256r1MLKEM768] }`,
      "1:61: curve SecP256r1MLKEM768 is not supported by this runtime",
    ],
    [`tls { ${files}, min_version: "1.1" }`, '1:41: "min_version" takes "1.2" or "1.3", in quotes'],
    [
      `tls { ${files}, verify_cert_and_check_known_urls: true }`,
      "1:41: verify_cert_and_check_known_urls not supported in this context",
    ],
    [
      `tls { ${files}, ocsp_peer: true }`,
      "1:0: OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled",
    ],
    ["ocsp { mode: always }", '1:0: "ocsp" is not supported: this runtime has no OCSP stapling'],
    ["ocsp: true", '1:0: "ocsp" is not supported: this runtime has no OCSP stapling'],
    [
      `tls { ${files}, cert_store: WindowsCurrentUser }`,
      '1:41: "cert_store" is not supported: the certificate store is specific to Windows',
    ],
  ];
  test.each(faults)("%j is refused", (text, reason) => {
    expect(errorOf(text)).toBe(`t.conf:${reason}`);
  });
});

describe("monitoring over TLS", () => {
  const tls = `tls { ${files} }`;

  test("replaces plaintext monitoring", () => {
    const wanted = { host: "0.0.0.0", port: 8443 };
    expect(configured(`https: 8443\n${tls}`)).toMatchObject({ http: null, https: wanted });
    expect(configured(`https_port: 1\n${tls}`, { httpsPort: 8443 }).https).toEqual(wanted);
    expect(configured("https_port: 1", { httpsPort: 0 }).https).toBeNull();
  });

  const faults: readonly (readonly [string, string])[] = [
    ["https: 8443", "TLS cert and key required for HTTPS"],
    [`https: 2\nhttp: 1\n${tls}`, "can't specify both HTTP (1) and HTTPs (2) ports"],
    [
      `https: 1\ntls { ${files}, curve_preferences: [X25519] }`,
      "curve_preferences is not supported with https: the runtime chooses the curves for HTTPS monitoring",
    ],
  ];
  test.each(faults)("%j is refused", (text, reason) => {
    expect(messageOf(() => configured(text))).toBe(reason);
  });
});

describe("the flags for TLS", () => {
  const given: Flags = { tlsCertificate: "b.pem", tlsKey: "b.key" };
  const file = `tls { ${files}, timeout: 3, min_version: "1.3" }`;

  test("replace the certificates and leave other settings alone", () => {
    expect(configured(file, { ...given, tlsVerify: true, tlsAuthority: "ca.pem" }).tls).toEqual({
      ...defaultTlsOptions,
      certificates: [{ certificate: "b.pem", key: "b.key" }],
      authorityFile: "ca.pem",
      verifiesClients: true,
      timeoutMillis: 3000,
    });
  });

  test("can disable TLS, whatever else they set", () => {
    expect(configured(file, { ...given, tls: false }).tls).toBeNull();
  });

  test("need a certificate and its key", () => {
    expect(messageOf(() => configured("", { tls: true }))).toBe(
      "TLS Server certificate must be present and valid",
    );
    expect(messageOf(() => configured("", { tlsCertificate: "a" }))).toBe(
      "TLS Server private key must be present and valid",
    );
  });
});

test("a block needs a certificate only if its listener is useless without one", () => {
  const errorFor = (text: string, flags?: Flags): string =>
    messageOf(() => configured(text, flags));
  expect(errorFor("tls {}, allow_non_tls: true")).toBe("");
  expect(errorFor("tls { timeout: 5 }", { tlsCertificate: "a.pem", tlsKey: "a.key" })).toBe("");
  expect(errorFor("leafnodes { tls { ca_file: ca.pem } }")).toBe("");
  expect(errorFor("tls {}")).toContain("set allow_non_tls");
  expect(errorFor("tls {}, allow_non_tls: true, https: 8222")).toContain("required for HTTPS");
  expect(errorFor("leafnodes { port: 7422, tls {} }")).toContain("missing 'cert_file'");
});
