import { describe, expect, test } from "bun:test";
import type { DialTlsOptions, LinkUrl } from "../../../src/config/options/link-options.ts";
import { defaultTlsOptions } from "../../../src/config/options/tls-options.ts";
import { isKnownCertificate } from "../../../src/links/mesh-login.ts";
import type { PeerCertificate } from "../../../src/ports/tls-session.ts";

const tls: DialTlsOptions = { ...defaultTlsOptions, isInsecure: false };
const login = { user: "route@example.com", password: "" };
const urls: readonly LinkUrl[] = ["a.mesh.example", "B.mesh.example", "10.0.0.1"].map((host) => ({
  scheme: "nats",
  host,
  port: 6222,
  user: "",
  password: "",
}));

function certificateFor(alternativeNames: string): PeerCertificate {
  const subject = ["O=Midge", "CN=member"];
  return { der: new Uint8Array(0), digest: "", publicKeyDigest: "", subject, alternativeNames };
}

describe("an inbound server connection", () => {
  test("is not asked for a certificate unless that is configured", () => {
    expect(isKnownCertificate(null, { tls, tlsChecksKnownUrls: false, login }, urls)).toBeNull();
  });

  test.each([
    ["DNS:a.mesh.example", true],
    ["DNS:other.example, DNS:b.MESH.example", true],
    ["DNS:*.mesh.example", true],
    ["DNS:*.example", false],
    ["DNS:mesh.example", false],
    ["email:route@example.com", false],
    ["", false],
  ])("with a certificate for %s matches a configured URL: %p", (names, known) => {
    const options = { tls, tlsChecksKnownUrls: true, login };
    expect(isKnownCertificate(certificateFor(names), options, urls)).toBe(known);
    expect(isKnownCertificate(null, options, urls)).toBe(false);
  });

  test("may have a certificate that names the configured user", () => {
    const options = { tls: { ...tls, mapsUsers: true }, tlsChecksKnownUrls: false, login };
    const { user } = login;
    expect(isKnownCertificate(certificateFor(`email:${user}`), options, [])).toBe(true);
    expect(isKnownCertificate(certificateFor("email:a@b.c"), options, [])).toBe(false);
    const named = { ...options, login: { user: "CN=member,O=Midge", password: "" } };
    expect(isKnownCertificate(certificateFor(""), named, [])).toBe(true);
    expect(isKnownCertificate(certificateFor(""), { ...options, login: null }, [])).toBe(false);
  });
});
