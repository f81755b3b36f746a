// Runs the network contract tests against Bun's sockets and against in-process pipes.

import { expect, test } from "bun:test";
import { BunTimers } from "../../../src/host/bun-clock.ts";
import { BunNetwork } from "../../../src/host/network/bun-network.ts";
import { InProcessNetwork } from "./in-process-network.ts";
import { networkContract } from "./network-contract.ts";

networkContract("the network of Bun", () => new BunNetwork());
networkContract("the network inside the program", () => new InProcessNetwork(new BunTimers()));

test("the machine's addresses begin with the loopback address", () => {
  expect(new BunNetwork().interfaceAddresses()[0]).toBe("127.0.0.1");
});

test("a host name is resolved to its addresses", async () => {
  const addresses = await new Promise<readonly string[]>((resolve, reject) => {
    new BunNetwork().resolve("localhost", resolve, reject);
  });
  expect(addresses).toContain("127.0.0.1");
});
