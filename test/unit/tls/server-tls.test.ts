import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { defaultClusterOptions } from "../../../src/config/options/cluster-options.ts";
import type { DialTlsOptions } from "../../../src/config/options/link-options.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { defaultTlsOptions } from "../../../src/config/options/tls-options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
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
