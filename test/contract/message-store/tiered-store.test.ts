// Runs the message store contract tests against a file store whose messages move to a simulated
// bucket at every commit.

import { expect, test } from "bun:test";
import type { MessageStore } from "../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { attemptRead } from "../../../src/jetstream/store/unreadable.ts";
import { ObjectWriter } from "../../../src/jetstream/tier/format/object-format.ts";
import { objectKey } from "../../../src/jetstream/tier/tiered-storage.ts";
import { SimulatedDisk } from "../../simulation/host/simulated-disk.ts";
import { SimulatedObjectStore } from "../../simulation/host/simulated-object-store.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { location, messagesDirectory, openStores } from "../../simulation/storage/store-stage.ts";
import { formatDeps, tieredStorageOn } from "../../simulation/storage/tier-stage.ts";
import { countContract } from "./count-contract.ts";
import { compareWithPlainList, type OpenStore } from "./message-store-contract.ts";

function opener(keepsCheckpoint: boolean): OpenStore {
  return (firstSequence) => {
    const [time, random] = [new SimulatedTime(), new SimulatedRandom(1)];
    const disk = new SimulatedDisk({ random, timers: time });
    const bucket = new SimulatedObjectStore(time, random);
    const tieredStorage = tieredStorageOn(bucket, time, random);
    const archive = tieredStorage.nextArchive(location, null);
    const view = new MessageView();
    const wake = (): void => time.endOfTurn(() => stores.commitTurn());
    let stores = openStores(disk, time, random, { tieredStorage, wake });
    const open = (): MessageStore =>
      stores.openMessages(location, {
        storage: "file",
        compression: "none",
        firstSequence,
        isAsync: false,
      });
    let store = open();

    const upload = (): void => {
      const first = (store.tier?.uploadedSequence ?? 0) + 1;
      const writer = new ObjectWriter(formatDeps);
      writer.begin(tieredStorage.sealerOf(archive, "none"));
      for (
        let at = store.nextPresent(first);
        store.read(at, view);
        at = store.nextPresent(at + 1)
      ) {
        writer.add(view);
      }
      if (writer.lastSequence > 0) {
        const { object, bytes, index } = writer.finish(
          `o${first}`,
          first,
          store.state.lastSequence,
        );
        bucket.objects.set(objectKey(archive, object.name), bytes.slice());
        store.tier?.apply({ change: "epoch", archive });
        store.tier?.apply({ change: "object", epoch: archive.epoch, object, index });
      }
    };
    // The contract reads synchronously, so all remote messages are put into the cache first.
    const download = async (): Promise<void> => {
      for (let at = store.nextPresent(0); Number.isFinite(at); at = store.nextPresent(at + 1)) {
        if (attemptRead(() => store.read(at, view)) !== true) {
          await time.until(() => attemptRead(() => store.read(at, view)) === true);
        }
      }
    };
    const close = async (): Promise<void> => {
      let isClosed = false;
      void store
        .close()
        .then(() => stores.close())
        .then(() => {
          isClosed = true;
        });
      await time.until(() => isClosed);
    };
    return Promise.resolve({
      store,
      cost: "file",
      commit: async () => {
        upload();
        store.tier?.retain(1, 0);
        await time.run(600);
        expect(store.tier?.localBytes).toBe(0);
        await download();
      },
      reopen: async () => {
        await close();
        if (!keepsCheckpoint) {
          disk.remove(`${messagesDirectory}/index`);
        }
        stores = openStores(disk, time, random, { tieredStorage, wake });
        store = open();
        await download();
        return store;
      },
      dispose: close,
    });
  };
}

test("a tiered store agrees with a plain list after any calls", () =>
  compareWithPlainList(opener(true)));
test("a tiered store that is rebuilt from its indexes agrees with a plain list", () =>
  compareWithPlainList(opener(false)));
countContract("tiered", opener(true));
