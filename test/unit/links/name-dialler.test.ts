import { expect, test } from "bun:test";
import { NetworkError } from "../../../src/base/server-error.ts";
import { ignoringHandlers } from "../../../src/broker/connection/connection-opener.ts";
import { NameDialler } from "../../../src/links/name-dialler.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

/**
 * Dials a name once, with the error code of each address. Returns what was dialled and reported.
 */
async function attempt(codes: Record<string, string>): Promise<[string[], string[]]> {
  const simulation = new Simulation(1);
  const { timers, random, network: resolver } = simulation.machine("10.0.0.1").begin();
  simulation.network.names.set("far.test", Object.keys(codes));
  const [dialled, failures]: [string[], string[]] = [[], []];
  const names = new NameDialler({
    timers,
    random,
    resolver,
    network: {
      dial: ({ host, ip = "" }, _open, fail) => {
        expect(host).toBe("far.test");
        dialled.push(ip);
        return timers.after(1, () => fail(new NetworkError(codes[ip] ?? "", "failed")));
      },
    },
  });
  const address = { host: "far.test", port: 1, timeoutMillis: 1000 };
  names.dial(
    address,
    () => ignoringHandlers,
    ({ code }) => failures.push(code),
  );
  await simulation.time.run(100);
  return [dialled, failures];
}

function failing(code: string, ...addresses: readonly string[]): Record<string, string> {
  return Object.fromEntries(addresses.map((address) => [address, code]));
}

test("IPv6 and IPv4 addresses alternate, beginning with the resolver's first family", async () => {
  const [dialled, failures] = await attempt(
    failing("ECONNREFUSED", "::2", "::3", "10.0.0.2", "10.0.0.3"),
  );
  expect(dialled.map((ip) => ip.includes(":"))).toEqual([true, false, true, false]);
  expect(failures).toEqual(["ECONNREFUSED"]);
});

test("an address that nothing listens on does not hide the error of another", async () => {
  expect((await attempt({ "::1": "ECONNREFUSED", "127.0.0.1": "ETLS" }))[1]).toEqual(["ETLS"]);
  expect((await attempt({ "127.0.0.1": "ETLS", "::1": "ECONNREFUSED" }))[1]).toEqual(["ETLS"]);
});

test("an attempt ends after three timeouts", async () => {
  const addresses = [2, 3, 4, 5, 6].map((last) => `10.0.0.${last}`);
  const [dialled, failures] = await attempt(failing("ETIMEDOUT", ...addresses));
  expect([dialled.length, failures]).toEqual([3, ["ETIMEDOUT"]]);
});

test("a name without addresses fails once", async () => {
  expect(await attempt({})).toEqual([[], ["ENOTFOUND"]]);
});
