// The resolver directory, OIDC keys and OCSP cache of an earlier release decide logins as they did.
// test/support/write-release-files.ts generated them.

import { expect, spyOn, test } from "bun:test";
import { dirname } from "node:path/posix";
import { refused } from "../../../src/base/result.ts";
import {
  defaultOcspCacheOptions,
  defaultOcspPeerOptions,
} from "../../../src/config/options/ocsp-options.ts";
import { BunOcsp } from "../../../src/host/tls/bun-ocsp.ts";
import type { Disk } from "../../../src/ports/disk.ts";
import { OcspVerifier } from "../../../src/tls/ocsp/ocsp-verifier.ts";
import { ResponseCache } from "../../../src/tls/ocsp/response-cache.ts";
import { ConfiguredServers, ip } from "../../simulation/cluster/configured-servers.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
import { readFixture, writtenMillisOf } from "../../support/release-fixtures.ts";
import { OidcRig } from "./oidc/oidc-rig.ts";

const dayMillis = 24 * 60 * 60 * 1000;

async function unpack(disk: Disk, fixture: string): Promise<void> {
  for (const [name, bytes] of await readFixture(fixture)) {
    disk.makeDirectory(dirname(`/${name}`));
    using created = disk.openFile(`/${name}`, "create");
    created.write(bytes, 0, bytes.length, 0);
  }
}

test("a resolver directory of commit a1602891 keeps its accounts and both kinds of deletion", async () => {
  const servers = new ConfiguredServers();
  const { disk } = servers.simulation.machine(ip(0));
  await unpack(disk, "a1602891-resolver");
  const settings = "{ type: full, dir: /jwt, allow_delete: true, hard_delete: true }";
  const server = servers.start(0, `operator: ${disk.readText("/operator")}\nresolver: ${settings}`);
  await servers.run(1000);
  const store = server.accountSource.claimsStore;
  const accounts = ["kept", "soft", "hard", "restored"].map((name) => {
    const [id = "", jwt = ""] = disk.readText(`/${name}`).split("|");
    return { name, id, jwt };
  });
  const namesOf = (matches: (account: { id: string; jwt: string }) => unknown): string[] =>
    accounts.filter(matches).map(({ name }) => name);
  const stored = (): string[] => namesOf(({ id, jwt }) => store?.lookup(id) === jwt);
  const pushAll = async (): Promise<void> => {
    for (const { jwt } of accounts) {
      await servers.finish(Promise.resolve(store?.update(null, jwt)));
    }
  };
  expect(stored()).toEqual(["kept", "restored"]);
  expect(namesOf(({ id }) => store?.deletionOf(id))).toEqual(["soft", "hard"]);
  expect(namesOf(({ id }) => store?.undoneDeletionOf(id))).toEqual(["restored"]);
  expect(servers.complaints(0)).toEqual([]);

  // A server that has missed the deletions restores nothing, and a push undoes only the hard one.
  for (const { id, jwt } of accounts) {
    store?.merge(id, jwt);
  }
  await servers.run(1000);
  expect(stored()).toEqual(["kept", "restored"]);
  await pushAll();
  expect(stored()).toEqual(["kept", "hard", "restored"]);

  // The deleted JWT records the deletion even without the request.
  disk.remove(`/jwt/${accounts[1]?.id}.jwt.deletion`);
  await pushAll();
  expect(stored()).toEqual(["kept", "hard", "restored"]);
});

test.each([
  [0, "accepted"],
  [8, expect.stringContaining("cannot be checked yet")],
])(
  "the OIDC keys of commit a1602891 serve an outage while they are recent: %d days",
  async (days, outcome) => {
    using rig = new OidcRig();
    await unpack(rig.host.disk, "a1602891-oidc");
    rig.issuer.isDown = true;
    const writtenMillis = writtenMillisOf("a1602891-oidc");
    await rig.pass(writtenMillis + days * dayMillis + 60_000 - rig.host.clock.wallMillis());
    await rig.load("{}", 'cache_dir: "/keys"');
    const token = days === 0 ? rig.host.disk.readText("/token") : rig.issuer.token();
    expect(await rig.outcome(token)).toEqual(outcome);
    const isTooOld = rig.host.log.complaints.some((line) => line.includes("seven days old"));
    expect(isTooOld).toBe(days > 7);
  },
);

test("the OCSP cache of commit a1602891 accepts and rejects peers without a responder", async () => {
  const host = new Simulation(1).machine(ip(0)).begin();
  await unpack(host.disk, "a1602891-ocsp");
  const cache = new ResponseCache(host, { ...defaultOcspCacheOptions, directory: "/cache" });
  const port = new BunOcsp();
  using request = spyOn(port, "request").mockResolvedValue(refused("the responder is down"));
  const verifier = new OcspVerifier({
    cache,
    ocsp: port,
    s2: host.compression.s2,
    clock: { wallMillis: () => writtenMillisOf("a1602891-ocsp") + 60_000 },
    log: host.log,
    publish: () => undefined,
  });
  const files = host.disk.files();
  const check = (peer: string): Promise<string | null> => {
    const chain = [peer, "root"].map((name) => files.get(`/${name}`) ?? new Uint8Array());
    return verifier.check(chain, defaultOcspPeerOptions, "client");
  };
  expect([await check("good"), await check("revoked")]).toEqual([null, "client not OCSP valid"]);
  expect(cache.stats).toEqual({ hits: 2, misses: 0, good: 1, revoked: 1, unknown: 0 });
  expect(request).not.toHaveBeenCalled();
});
