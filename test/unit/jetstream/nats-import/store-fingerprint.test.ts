import { expect, test } from "bun:test";
import { BunHost } from "../../../../src/host/bun-host.ts";
import {
  changesSince,
  fingerprintOf,
} from "../../../../src/jetstream/nats-import/store-fingerprint.ts";
import { natsHashes } from "../../../../src/server/jetstream-stores.ts";
import { temporaryDirectory } from "../../../support/nats-stores/kept-stores.ts";

const host = new BunHost("midge");
const { disk, ciphers } = host;
const deps = { disk, ciphers, s2: host.compression.s2, keys: [], natsHashOf: natsHashes(host) };

test("a fingerprint of 1.9.0, which includes stray files, still matches its store", async () => {
  using store = temporaryDirectory();
  for (const path of ["S/meta.inf", "S/.DS_Store", "Thumbs.db"]) {
    await Bun.write(`${store.path}/A/streams/${path}`, "x");
  }
  const former = { "A/streams/S": "9bd509c246d5f88", "A/streams/Thumbs.db": "512294620ba062ff" };
  expect(changesSince(former, deps, store.path)).toEqual([]);
  await Bun.write(`${store.path}/A/streams/S/msgs/1.blk`, "x");
  expect(changesSince(former, deps, store.path)).toEqual(["A/streams/S"]);
});

test("a stream or consumer that is named like a stray directory counts", async () => {
  using store = temporaryDirectory();
  await Bun.write(`${store.path}/A/streams/S/obs/C/meta.inf`, "x");
  const before = fingerprintOf(deps, store.path);
  await Bun.write(`${store.path}/A/streams/S/obs/@eaDir/meta.inf`, "x");
  await Bun.write(`${store.path}/A/streams/lost+found/meta.inf`, "x");
  expect(changesSince(before, deps, store.path)).toEqual(["A/streams/S", "A/streams/lost+found"]);
});
