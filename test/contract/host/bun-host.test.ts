// Runs the contract tests for the host interfaces other than network and TLS against the Bun host.

import { afterAll, beforeAll } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunClock, BunTimers } from "../../../src/host/bun-clock.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { BunRandom } from "../../../src/host/crypto/bun-random.ts";
import { BunDisk } from "../../../src/host/disk/bun-disk.ts";
import { BunHttp } from "../../../src/host/network/bun-http.ts";
import { BunNetwork } from "../../../src/host/network/bun-network.ts";
import { diskContract, fileContract } from "./disk-contract.ts";
import { httpContract } from "./http-contract.ts";
import { clockContract, cryptoContract, randomContract, timersContract } from "./ports-contract.ts";

let directory = "";

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-disk-"));
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

clockContract("the clock of Bun", new BunClock());
timersContract("the timers of Bun", new BunTimers());
randomContract("the randomness of Bun", new BunRandom());
cryptoContract("the crypto of Bun", new BunCrypto());
diskContract("the disk of Bun", new BunDisk(), () => directory);
fileContract("the files of Bun", new BunDisk(), () => directory);
httpContract("the HTTP of Bun", new BunHttp(), new BunNetwork());
