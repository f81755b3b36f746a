// Tests that full resolvers catch up on account JWTs across gateways.

import { expect, test } from "bun:test";
import { TestOperator } from "../../support/tokens.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

test("a cluster of two gets a JWT that it missed as soon as its gateway connects", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  const [old, revoking] = [100, 200].map((iat) => account.token({}, { iat }));
  const remotes = `[{ name: a, url: "nats://${ip(0)}:7222" }, { name: b, url: "nats://${ip(1)}:7222" }]`;
  const config = (name: string, token = ""): string =>
    `gateway { name: ${name}, port: 7222, gateways: ${remotes} }\n` +
    operator.config({ [account.id]: token }, '{ type: full, dir: /jwt, interval: "1h" }');
  const servers = new ConfiguredServers();
  for (const index of [1, 2]) {
    const routes = `routes: ["nats://${ip(3 - index)}:6222"]`;
    servers.start(index, `${config("b", old)}cluster { name: b, port: 6222, ${routes} }`);
  }
  await servers.run(10_000);
  servers.start(0, config("a", revoking));
  await servers.run(5000);
  const stored = [0, 1, 2].map((at) =>
    servers.at(at).accountSource.claimsStore?.lookup(account.id),
  );
  expect(stored).toEqual([revoking, revoking, revoking]);
});
