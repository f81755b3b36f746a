import { expect, test } from "bun:test";
import { createAccount } from "@nats-io/nkeys";
import { JwtDirectory } from "../../../src/resolver/jwt-directory.ts";
import { Simulation } from "../../simulation/host/simulation.ts";

function cacheFor(limit: number) {
  const simulation = new Simulation(1);
  const options = {
    kind: "cache",
    directory: "/jwt",
    limit,
    ttlMillis: 0,
    timeoutMillis: 1,
  } as const;
  const directory = new JwtDirectory(simulation.machine("10.0.0.1").begin(), options);
  directory.open();
  const save = async (name: string): Promise<void> => {
    const saved = directory.save(name, "jwt");
    await simulation.time.run(1000);
    await saved;
  };
  return { directory, save };
}

const [a = "", b = "", c = "", d = ""] = Array.from({ length: 4 }, () =>
  createAccount().getPublicKey(),
);

test("a full cache evicts the least recently used JWT, not the oldest", async () => {
  const { directory, save } = cacheFor(2);
  await save(a);
  await save(b);
  expect(directory.fetchCached(a, 0)).toBe("jwt");
  await save(c);
  expect(new Set(directory.names())).toEqual(new Set([a, c]));
});

test("a cache that preloads have taken beyond its limit evicts one JWT for each new one", async () => {
  const { directory, save } = cacheFor(1);
  for (const name of [a, b, c]) {
    directory.saveNow(name, "jwt");
  }
  await save(d);
  expect(new Set(directory.names())).toEqual(new Set([b, c, d]));
});
