// Reads the fields that release 3.0 began to store for backups and restores. The fixture has a
// backup directory, the store of a server after a restore, and two archives of `nats backup`.

import { expect, setDefaultTimeout, test } from "bun:test";
import { dirname } from "node:path/posix";
import { readFixture, writtenMillisOf } from "../../support/release-fixtures.ts";
import { restore } from "../streams/support/stream-backup.ts";
import { BackupWorld, spare } from "./backup-world.ts";

setDefaultTimeout(60_000);

const fixture = "restore-fields";
const files: ReadonlyMap<string, Uint8Array> = await readFixture(fixture);

function filesIn(prefix: string): ReadonlyMap<string, Uint8Array> {
  const found = [...files].filter(([path]) => path.startsWith(prefix));
  return new Map(found.map(([path, bytes]) => [path.slice(prefix.length), bytes]));
}

/** S was restored with two messages, after another point had used the sequences 3 to 5. */
async function gapsOf(world: BackupWorld): Promise<string> {
  const { config } = await world.api("STREAM.INFO.S", "", spare);
  return config.metadata["_nats.midge.restore_gaps"];
}

test("a stored configuration keeps its restore gaps", () =>
  BackupWorld.play(1, 1, async (world) => {
    const { cluster } = world;
    await cluster.stop(spare);
    const { disk } = cluster.machine(spare);
    disk.removeDirectory("/data");
    for (const [path, bytes] of filesIn("data/")) {
      disk.makeDirectory(dirname(`/data/${path}`));
      using file = disk.openFile(`/data/${path}`, "create");
      file.write(bytes, 0, bytes.length, 0);
    }
    cluster.start(spare, { cluster: null });
    expect(await gapsOf(world)).toBe("3-5");
    expect((await world.api("STREAM.INFO.S", "", spare)).state.last_seq).toBe(5);
  }));

// A prune with --upload-lag 1h has just rewritten the only point, and kept its former manifest.
test("a manifest's unread and rewritten_ms are read", () =>
  BackupWorld.play(1, 1, async (world) => {
    const { cluster, machine } = world;
    const manifests = (): readonly string[] =>
      [...world.files().keys()].filter((path) => path.startsWith("points/"));
    world.setFiles(filesIn("directory/"));
    machine.wallOffsetMillis = writtenMillisOf(fixture) - cluster.simulation.time.wallMillis();
    for (const count of [2, 1]) {
      await world.done("prune --keep 0s --upload-lag 1h");
      expect(manifests()).toHaveLength(count);
      machine.wallOffsetMillis += 3_700_000;
    }
    expect(await world.done("restore", spare)).toMatch(/KV_b is inexact: [1-8] of its 8 messages/);
    expect(await gapsOf(world)).toBe("3-5");
  }));

// During the backup, P sourced the price 100 from O, and a publisher replaced it with 80.
test("a restored stream continues its source at the position in midge/origins.json", () =>
  BackupWorld.play(1, 1, async (world) => {
    const { cluster } = world;
    for (const stream of ["O", "P"]) {
      const textOf = (name: string): string =>
        Buffer.from(files.get(`${stream}/${name}`) ?? []).toString("latin1");
      const request = JSON.parse(textOf("backup.json"));
      await restore(cluster, 0, { request, chunks: [textOf("stream.tar.s2")] }, stream);
    }
    await world.put("o.later", "2");
    await cluster.pause(5000);
    const values = (await world.messages("P")).map(({ data }) => atob(data ?? ""));
    expect(values.slice(-4)).toEqual(["1", "80", "new", "2"]);
  }));
