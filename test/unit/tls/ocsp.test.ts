// Tests the OCSP verifier with a clock that the test sets, and with damaged responses and cache
// files.

import { describe, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import {
  defaultOcspCacheOptions,
  defaultOcspPeerOptions,
} from "../../../src/config/options/ocsp-options.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { BunOcsp } from "../../../src/host/tls/bun-ocsp.ts";
import { OcspVerifier } from "../../../src/tls/ocsp/ocsp-verifier.ts";
import { maxCachedResponses, ResponseCache } from "../../../src/tls/ocsp/response-cache.ts";
import { type Issued, issueCertificate } from "../../support/certificate-authority.ts";
import { s2 } from "../../support/compression.ts";
import { hasOpenssl, OcspResponder } from "../../support/ocsp-responder.ts";

const host = { ...new BunHost(), log: new SilentLog() };
const ocsp = new BunOcsp();
const hourMillis = 3_600_000;

function derOf({ alone }: Issued): Uint8Array {
  return new X509Certificate(alone).raw;
}

class Rig implements AsyncDisposable {
  aheadMillis = 0;
  readonly cache: ResponseCache;
  readonly #verifier: OcspVerifier;

  constructor({ directory }: OcspResponder) {
    this.cache = new ResponseCache(host, { ...defaultOcspCacheOptions, directory });
    const clock = { wallMillis: () => Date.now() + this.aheadMillis };
    this.#verifier = new OcspVerifier({
      s2,
      ocsp,
      cache: this.cache,
      clock,
      log: host.log,
      publish: () => undefined,
    });
  }

  async accepts(...chain: readonly Issued[]): Promise<boolean> {
    const options = { ...defaultOcspPeerOptions, responderTimeoutMillis: 10_000 };
    return (await this.#verifier.check(chain.map(derOf), options, "client")) === null;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cache.close();
  }
}

describe.skipIf(!hasOpenssl)("with openssl installed", () => {
  test("a response counts only between its update and the next, and concurrent checks share it", async () => {
    using ca = new OcspResponder();
    await using rig = new Rig(ca);
    const peer = ca.issue("peer");
    for (const [hours, isAccepted, requests] of [
      [-1, false, 1],
      [0, true, 2],
      [23, true, 2],
      [25, false, 3],
    ] as const) {
      rig.aheadMillis = hours * hourMillis;
      const results = await Promise.all([rig.accepts(peer, ca.root), rig.accepts(peer, ca.root)]);
      expect([results, ca.requests]).toEqual([[isAccepted, isAccepted], requests]);
    }
  });

  test("an expired delegate, an issuer that is no CA and an empty chain are rejected", async () => {
    using ca = new OcspResponder();
    await using rig = new Rig(ca);
    const signer = issueCertificate({
      issuer: ca.root,
      subject: "old",
      usages: ["ocspSigning"],
      validForMillis: -hourMillis,
    });
    expect(await rig.accepts(ca.issue("peer", { signer }), ca.root)).toBe(false);
    const issuer = ca.issue("user");
    expect(await rig.accepts(ca.issue("child", {}, { issuer }), issuer, ca.root)).toBe(false);
    expect(await rig.accepts()).toBe(false);
  });

  test("a damaged response is rejected or says the same as before", async () => {
    using ca = new OcspResponder();
    await using rig = new Rig(ca);
    const peer = ca.issue("peer", { status: "revoked" });
    await rig.accepts(peer, ca.root);
    const response = ca.responses.get("peer") ?? new Uint8Array(0);
    const link = { certificate: ocsp.describe(derOf(peer)), issuer: ocsp.describe(derOf(ca.root)) };
    const original = await ocsp.verify(response, link);
    expect(original).toMatchObject({ value: { status: "revoked" } });
    const property = fc.property(fc.nat(response.length - 1), fc.nat(255), async (at, byte) => {
      const result = await ocsp.verify(response.with(at, byte), link);
      expect(result.ok ? result : original).toEqual(original);
      expect((await ocsp.verify(response.subarray(0, at), link)).ok).toBe(false);
    });
    await fc.assert(property, { seed: 1, numRuns: 200 });
  });

  test("an edited or damaged cache file does not lift a revocation", async () => {
    using ca = new OcspResponder();
    const peer = ca.issue("peer", { status: "revoked" });
    const path = join(ca.directory, "cache.json");
    for (const [from, to] of [
      ['"revoked"', '"good"'],
      ['"resp":"', '"resp":"?'],
      ["{", "["],
      ["", ""],
    ] as const) {
      const rig = new Rig(ca);
      expect(await rig.accepts(peer, ca.root)).toBe(false);
      await rig.cache.close();
      writeFileSync(path, readFileSync(path, "utf8").replace(from, to));
    }
    expect(ca.requests).toBe(3);
  });
});

test("a full cache keeps its revocations, and is saved whole", async () => {
  using ca = new OcspResponder();
  const rows = Array.from({ length: maxCachedResponses + 5 }, (_, index) => [
    `c${index}`,
    { resp_status: index === 0 ? "revoked" : "good" },
  ]);
  writeFileSync(join(ca.directory, "cache.json"), JSON.stringify(Object.fromEntries(rows)));
  const { cache } = new Rig(ca);
  cache.recordMiss("c100");
  await cache.close();
  expect(new Rig(ca).cache.stats).toMatchObject({ revoked: 1, good: maxCachedResponses - 1 });
});
