// Tests that the origin of a migration returns no outdated value, and confirms no removal that the
// target does not get. `test/compare/migrate.ts` checks an origin that is nats-server.

import { expect, test } from "bun:test";
import { BunHost } from "../../src/host/bun-host.ts";
import { checkClosedOrigin } from "../support/migrate/closed-origin.ts";
import { requireMigrate, startDeployment } from "../support/migrate/deployment.ts";
import { intercept } from "../support/migrate/interception.ts";
import { addStream, reached } from "../support/migrate/varied-account.ts";
import type { Json } from "../support/nats-stores/api-session.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { commandResult } from "../support/run-command.ts";

const limitMillis = 180_000;

test.each([1, 3])(
  "an origin of %d servers serves no gets after the cutover, until it reopens",
  async (size) => {
    await using from = await startDeployment(size);
    await using to = await startDeployment(size);
    await checkClosedOrigin(from, to, true);
  },
  limitMillis,
);

test(
  "a closed stream serves gets and rejects purges, and once it has moved, only tools can read it",
  async () => {
    await using from = await startDeployment(1);
    await using to = await startDeployment(1);
    await addStream(from, "S", { allow_direct: true });
    await from.session.publish("S.k", "old");
    await addStream(from, "STAYS", { subjects: [], mirror: { name: "S" } });
    await reached(from, "STAYS", "last_seq", 1);
    const get = () => from.session.connection.request("$JS.API.DIRECT.GET.S.S.k");
    const paused: Json[] = [];
    {
      using _spy = intercept(async ({ subject }) => {
        if (subject === "_MIGRATE.closed.S" && paused.length === 0) {
          paused.push((await get()).string(), (await from.session.api("STREAM.PURGE.S")).error);
        }
      });
      await requireMigrate(from, to, "cutover --stream S");
    }
    expect(paused).toMatchObject([
      "old",
      { description: `stream is moving to ${new URL(to.url).host}` },
    ]);
    // The mirror checks its origin once a second.
    for (const end = Date.now() + 1500; Date.now() < end;) {
      await expect(get()).rejects.toThrow("no responders");
    }
    using directory = temporaryDirectory();
    const words = ["verify", "record", `${directory.path}/origin.record`, "-s", from.url];
    expect(await commandResult(new BunHost("midge"), words)).toMatchObject({ code: 0 });
  },
  limitMillis,
);
