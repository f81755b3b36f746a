// Interrupts `create` and `prune` at each of their disk operations, and damages each file. No
// earlier point may be lost, and no damage may go unnoticed.

import { expect, test } from "bun:test";
import { BackupWorld, directory, jsonIn, type StoredMessage, spare } from "./backup-world.ts";

type Ending = "kill" | "power loss" | "full disk";

/** Takes three points, and changes the stream once more. Returns their messages by time. */
async function history(world: BackupWorld): Promise<Map<string, readonly StoredMessage[]>> {
  const points = new Map<string, readonly StoredMessage[]>();
  await world.addStream("S", { max_msgs_per_subject: 1 });
  await world.addWorker("S");
  for (let round = 0; round < 4; round++) {
    await world.put(`s.${round}`, `<kept ${round}>`);
    await world.put("s.replaced", `<replaced ${round}>`);
    if (round < 3) {
      // The later points must stay younger than this gap while a test tries every step.
      await world.cluster.pause(round === 1 ? 180_000 : 0);
      points.set((await world.create()).time, await world.messages("S"));
    }
  }
  return points;
}

/** Returns false if the command has ended before this disk operation. */
async function interrupt(
  world: BackupWorld,
  words: string,
  step: number,
  ending: Ending,
): Promise<boolean> {
  const { machine } = world;
  const killed = Promise.withResolvers<null>();
  let operations = 0;
  machine.disk.fault = (action): string | null => {
    const counts = ending !== "full disk" || action === "write" || action === "sync";
    if (!counts || ++operations < step) {
      return null;
    }
    if (operations === step && ending !== "full disk") {
      machine[ending === "kill" ? "kill" : "losePower"]();
      killed.resolve(null);
    }
    return "ENOSPC";
  };
  const running = world.run(words);
  const result = await (ending === "full disk"
    ? running
    : Promise.race([killed.promise, running.catch(() => null)]));
  machine.disk.fault = (): null => null;
  if (ending === "full disk") {
    expect(result?.code).toBe(operations < step ? 0 : 1);
  }
  return operations >= step;
}

test.each<[string, Ending]>([
  ["create", "kill"],
  ["create", "power loss"],
  ["create", "full disk"],
  ["prune --keep 179s", "kill"],
  ["prune --keep 179s", "power loss"],
  ["prune --keep 179s", "full disk"],
])(
  "every listed point is whole after %s meets a %s at any step",
  (words, ending) =>
    BackupWorld.play(1, 1, async (world) => {
      const points = await history(world);
      const current = await world.messages("S");
      const files = world.files();
      const needed = [...points.keys()].slice(words === "create" ? 0 : 1);
      let step = 1;
      for (; await interrupt(world, words, step, ending); step++) {
        const times = (await world.points()).map((point) => point.time);
        expect(times).toEqual(expect.arrayContaining(needed));
        await world.done("verify");
        // The next commands must cope with the remains.
        const { time } = await world.create();
        await world.done("prune --keep 1d");
        for (const one of [...times, time]) {
          await world.restore(one);
          expect(await world.messages("S", spare)).toEqual(points.get(one) ?? current);
        }
        expect([...world.files().keys()].filter((path) => path.endsWith(".tmp"))).toEqual([]);
        world.setFiles(files);
      }
      expect(step).toBeGreaterThan(4);
    }),
  300_000,
);

test(
  "a prune frees the old points on a full disk",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      await world.addStream("S");
      await world.put("s.a", "<old>");
      await world.create();
      await world.api("STREAM.PURGE.S");
      await world.create();
      world.machine.disk.fault = (action): string | null => (action === "write" ? "ENOSPC" : null);
      await world.done("prune --keep 0s");
      expect(world.storedText()).not.toContain("<old>");
    }),
  60_000,
);

test(
  "a second command cannot change the directory, but can read it",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      await history(world);
      const running = world.run("create");
      while (![...world.files().keys()].some((path) => path.endsWith(".tmp"))) {
        await world.cluster.pause(0);
      }
      const others = await Promise.all(
        ["prune --keep 0s", "list"].map((words) => world.run(words)),
      );
      expect(others.map(({ code }) => code)).toEqual([1, 0]);
      expect(others[0]?.text).toContain(`another command is changing ${directory}`);
      expect((await running).code).toBe(0);
      expect(await world.points()).toHaveLength(4);
    }),
  60_000,
);

test(
  "verify names each damaged file, and exactly the points that cannot be restored",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      const points = await history(world);
      const files = world.files();
      for (const [path, bytes] of [...files].filter(([name]) => name !== "lock")) {
        for (const at of [0, bytes.length >> 2, bytes.length - 1]) {
          world.setFiles(new Map([...files, [path, bytes.with(at, (bytes[at] ?? 0) ^ 1)]]));
          const { damaged } = jsonIn(await world.failed("verify --json"));
          expect(damaged).toMatchObject([{ file: path }]);
          for (const time of points.keys()) {
            const { code, text } = await world.run(`restore --at ${time}`, spare);
            const isAffected = damaged[0].points.includes(time);
            expect([code, text.includes(path)]).toEqual([Number(isAffected), isAffected]);
            const deletion = await world.cluster.client(spare).request("$JS.API.STREAM.DELETE.S");
            expect(deletion?.body).toContain(isAffected ? "stream not found" : "success");
          }
        }
      }
    }),
  120_000,
);

test(
  "after any file is deleted, the next point is whole",
  () =>
    BackupWorld.play(1, 1, async (world) => {
      await history(world);
      const files = world.files();
      for (const path of files.keys()) {
        world.setFiles(new Map([...files].filter(([name]) => name !== path)));
        await world.restore((await world.create()).time);
        expect(await world.messages("S", spare)).toEqual(await world.messages("S"));
      }
    }),
  120_000,
);
