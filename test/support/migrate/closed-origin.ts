// Checks what a client that stays at the origin gets after a cutover, and after the origin reopens.

import assert from "node:assert/strict";
import { waitUntil } from "../wait-until.ts";
import { type Deployment, migrate, requireMigrate } from "./deployment.ts";
import { intercept } from "./interception.ts";
import { addStream, reached } from "./varied-account.ts";

/** M mirrors S, and FAR mirrors M. PLAIN has no direct gets. */
const names = ["S", "M", "FAR", "PLAIN"] as const;

/** Returns null if no stream responds. */
function directGet({ session }: Deployment, stream: string): Promise<string | null> {
  return session.connection.request(`$JS.API.DIRECT.GET.${stream}.S.k`).then(
    (reply) => reply.string(),
    () => null,
  );
}

function directSettings({ session }: Deployment): Promise<readonly unknown[]> {
  return Promise.all(
    names.map(async (name) => {
      const { config } = await session.require(`STREAM.INFO.${name}`);
      return [name, config.allow_direct, config.mirror_direct];
    }),
  );
}

async function untilGetsReturn(side: Deployment, value: string | null): Promise<void> {
  for (const name of ["S", "M", "FAR"]) {
    // Each request can reach another replica.
    const agree = async (): Promise<boolean> => {
      const values = await Promise.all(Array.from({ length: 20 }, () => directGet(side, name)));
      return values.every((one) => one === value);
    };
    await waitUntil(`gets of ${name} to return ${value}`, agree, 30_000, 100);
  }
}

async function removalErrors({ session }: Deployment): Promise<readonly unknown[]> {
  const purged = await session.api("STREAM.PURGE.S");
  const deleted = await session.api("STREAM.MSG.DELETE.S", { seq: 1 });
  return [purged.error?.description, deleted.error?.description];
}

/** Kills a cutover when the origin has recorded the move of its writable streams. */
async function killBeforeOpening(from: Deployment, to: Deployment): Promise<void> {
  let isRecorded = false;
  using _spy = intercept(({ subject, payload }) => {
    const text = new TextDecoder().decode(payload);
    isRecorded ||= /movedTo\\":\\"\w/.test(text);
    return isRecorded && subject.includes(".STREAM.UPDATE.") && !text.includes("movedTo");
  });
  assert.match(await migrate(from, to, "cutover"), /killed/);
}

export async function checkClosedOrigin(
  from: Deployment,
  to: Deployment,
  isMidge: boolean,
): Promise<void> {
  await addStream(from, "S", { allow_direct: true });
  await addStream(from, "PLAIN");
  await from.session.publish("S.k", "old");
  for (const [name, origin] of Object.entries({ M: "S", FAR: "M" })) {
    await addStream(from, name, { subjects: [], mirror: { name: origin }, allow_direct: true });
    await reached(from, name, "last_seq", 1);
  }
  const settings = await directSettings(from);
  const address = new URL(to.url).host;
  const get = () => from.session.api("STREAM.MSG.GET.S", { last_by_subj: "S.k" });

  await killBeforeOpening(from, to);
  assert.equal((await from.session.require("STREAM.INFO.S")).config.allow_direct, false);
  await requireMigrate(from, to, "undo");
  assert.deepEqual(await directSettings(from), settings);
  await untilGetsReturn(from, "old");

  assert.match(await requireMigrate(from, to, "cutover"), /origin must be stopped.*\nexit 0$/);
  assert.deepEqual(await directSettings(to), settings);
  await to.session.publish("S.k", "new");
  await untilGetsReturn(to, "new");
  await untilGetsReturn(from, null);
  if (isMidge) {
    const reason = `stream has moved to ${address}`;
    assert.equal((await get()).error?.description, reason);
    assert.deepEqual(await removalErrors(from), [reason, reason]);
  }

  await requireMigrate(from, to, "reopen --force");
  assert.deepEqual(await directSettings(from), settings);
  await untilGetsReturn(from, "old");
  assert.equal(atob((await get()).message.data), "old");
  assert.equal((await from.session.require("STREAM.PURGE.S")).purged, 1);
}
