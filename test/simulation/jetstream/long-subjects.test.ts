// A stored record has 16 bits for the length of its subject. A subject transform can exceed that
// with default limits.

import { expect, test } from "bun:test";
import { startStandalone } from "../../fuzz/readers/server-workloads.ts";
import { World } from "../../fuzz/readers/world.ts";

const transform = { src: "s.long.*", dest: `t${".{{wildcard(1)}}".repeat(30)}` };
const origin = { name: "S", subject_transforms: [transform] };
const expanding = `s.long.${"x".repeat(3000)}`;

const cases: readonly (readonly [string, object, object | null, string])[] = [
  ["as published", {}, null, `s.${"x".repeat(70_000)}`],
  ["by the stream's transform", { subject_transform: transform }, null, expanding],
  ["by republishing", { republish: transform }, { subjects: ["t.>"] }, expanding],
  ["by a mirror's transform", {}, { mirror: origin }, expanding],
  ["by a source's transform", {}, { sources: [origin] }, expanding],
];

for (const storage of ["file", "memory"]) {
  test.each(cases)(`a subject too long %s is not stored in ${storage}`, async (...row) => {
    const [, config, copy, subject] = row;
    using world = new World(1, []);
    await startStandalone(world);
    const client = await world.client(0, "a");
    const ask = async (request: string, body: object) => {
      const reply = client.request(`$JS.API.STREAM.${request}`, JSON.stringify(body));
      return JSON.parse((await world.settled(reply))?.body ?? "");
    };
    await ask("CREATE.S", { name: "S", subjects: ["s.>"], storage, ...config });
    await ask("CREATE.C", { name: "C", storage, ...copy });
    // The later ones arrive together with one that is stored, and could be stored with it without
    // being checked.
    client.publishAll([subject, "s.short", subject, subject], "x");
    await world.run(1000);
    const { state } = await ask(copy === null ? "INFO.S" : "INFO.C", {});
    expect(state.messages).toBe(copy === null ? 1 : 0);
    await world.check();
  });
}
