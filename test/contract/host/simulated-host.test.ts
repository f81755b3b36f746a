// Runs the contract tests for the host interfaces against the simulated host.

import { afterAll, beforeAll } from "bun:test";
import { defaultTieredStorageOptions } from "../../../src/config/options/tiered-storage-options.ts";
import { SimulatedDisk } from "../../simulation/host/simulated-disk.ts";
import { simulatedCrypto } from "../../simulation/host/simulated-host.ts";
import { SimulatedHttp } from "../../simulation/host/simulated-http.ts";
import { SimulatedNetwork } from "../../simulation/host/simulated-network.ts";
import { SimulatedObjectStore } from "../../simulation/host/simulated-object-store.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { diskContract, fileContract } from "./disk-contract.ts";
import { httpContract } from "./http-contract.ts";
import { networkContract } from "./network-contract.ts";
import { objectStoreContract } from "./object-store-contract.ts";
import { clockContract, cryptoContract, randomContract, timersContract } from "./ports-contract.ts";

const time = new SimulatedTime();
const random = new SimulatedRandom(1);
const disk = new SimulatedDisk({ random, timers: time, capacity: 1 << 30 });
disk.canPreallocate = true;
const directory = "/data";
let isOver = false;

/** Advances simulated time while a test waits. */
async function keepGoing(): Promise<void> {
  while (!isOver) {
    await time.run(1);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

let going: Promise<void> | null = null;

beforeAll(() => {
  disk.makeDirectory(directory);
  going = keepGoing();
});

afterAll(async () => {
  isOver = true;
  await going;
});

clockContract("the simulated clock", time);
timersContract("the simulated timers", time);
randomContract("the simulated randomness", random);
diskContract("the simulated disk", disk, () => directory);
fileContract("the files of the simulated disk", disk, () => directory);
cryptoContract("the crypto of a simulation", simulatedCrypto());
networkContract("the simulated network", () => {
  const network = new SimulatedNetwork(time, random);
  network.link("10.0.0.1", "10.0.0.1").jitterMillis = 3;
  return network.portOf("10.0.0.1");
});

const network = new SimulatedNetwork(time, random).portOf("10.0.0.1");
httpContract("the simulated HTTP", new SimulatedHttp(network), network);

const objectStore = Object.assign(new SimulatedObjectStore(time, random), { pageSize: 2 });
objectStoreContract("the simulated object store", (prefix) =>
  objectStore.portOf("10.0.0.1", time).open(() => ({ ...defaultTieredStorageOptions, prefix })),
);
