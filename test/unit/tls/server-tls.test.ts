import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defaultClusterOptions } from "../../../src/config/options/cluster-options.ts";
import type { DialTlsOptions } from "../../../src/config/options/link-options.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { defaultTlsOptions } from "../../../src/config/options/tls-options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { authoritiesOf } from "../../../src/host/tls/trusted-authorities.ts";
import { ServerTls } from "../../../src/tls/server-tls.ts";
import { meshFiles } from "../../support/mesh-certificates.ts";

let directory = "";

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-tls-"));
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

function writePair(name: string): void {
  for (const kind of ["pem", "key"]) {
    writeFileSync(join(directory, `pair.${kind}`), meshFiles[`${name}.${kind}`] ?? "");
  }
}

test("route certificates renewed on disk are presented on inbound and outbound connections", () => {
  writePair("member");
  const certificates = [
    { certificate: join(directory, "pair.pem"), key: join(directory, "pair.key") },
  ];
  const tls: DialTlsOptions = { ...defaultTlsOptions, certificates, isInsecure: false };
  const cluster = { ...defaultClusterOptions, tls };
  const serverTls = new ServerTls({ ...defaultOptions, cluster }, new BunHost());
  const shown = (): readonly unknown[] => [
    serverTls.routes.credentials?.credentials[0]?.settings.certificate,
    serverTls.dialTlsSettings({ ...tls, location: "elsewhere" }).settings.certificate,
  ];
  expect(serverTls.renew()).toBe(false);
  expect(shown()).toEqual([meshFiles["member.pem"], meshFiles["member.pem"]]);
  writePair("other");
  expect(serverTls.renew()).toBe(true);
  expect(shown()).toEqual([meshFiles["other.pem"], meshFiles["other.pem"]]);
});

function clientTls(authorityFile: string | null = null): ServerTls {
  const certificates = [
    { certificate: join(directory, "pair.pem"), key: join(directory, "pair.key") },
  ];
  const tls = { ...defaultTlsOptions, certificates, authorityFile };
  return new ServerTls({ ...defaultOptions, tls }, new BunHost());
}

test.each(["", "\uFEFF", "\n"])(
  "a key file with only %j is refused, and the old key kept",
  (text) => {
    writePair("member");
    const running = clientTls();
    writeFileSync(join(directory, "pair.key"), text);
    expect(() => clientTls()).toThrow("error parsing X509 certificate/key pair");
    expect(() => running.renew()).toThrow("error parsing X509 certificate/key pair");
    expect(running.clients.credentials?.credentials[0]?.settings.key).toBe(meshFiles["member.key"]);
  },
);

test.each([
  ["byte order marks", (pem: string) => `\uFEFF${pem}`],
  ["no final line breaks", (pem: string) => pem.trimEnd()],
])("joined PEM files with %s keep all their certificates", (_, saved) => {
  const parts = ["member.pem", "other.pem"].map((name) => meshFiles[name] ?? "");
  writePair("member");
  writeFileSync(join(directory, "pair.pem"), parts.map(saved).join(""));
  const { credentials } = clientTls(join(directory, "pair.pem")).clients;
  const { certificate, authorities } = credentials?.credentials[0]?.settings ?? {};
  const expected = parts
    .map((pem) => `${pem.trimEnd()}\n`)
    .join("")
    .trimEnd();
  expect([certificate?.trimEnd(), authorities?.trimEnd()]).toEqual([expected, expected]);
  expect(authoritiesOf({ authorities: parts.map(saved).join("") }).certificates).toHaveLength(2);
});
