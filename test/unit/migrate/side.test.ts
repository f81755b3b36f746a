import { expect, spyOn, test } from "bun:test";
import { refused } from "../../../src/base/result.ts";
import type { ClientConnection } from "../../../src/client/client-connection.ts";
import { Side, type SideDeps } from "../../../src/migrate/side.ts";

test.each([
  [2, true, 3],
  [100, false, 6],
])(
  "a creation that meets %d store errors succeeds: %p, after %d requests",
  async (errors, ok, requests) => {
    const timers = { after: (_millis: number, action: () => void): unknown => action() };
    const deps = { clock: { monotonicMillis: () => 0 }, timers } as SideDeps;
    const side = new Side(deps, "target", {
      client: { maxPayload: 1024 } as ClientConnection,
      prefix: "$JS.API",
      address: "localhost:4222",
    });
    let sent = 0;
    spyOn(side, "send").mockImplementation(async () =>
      ++sent > errors
        ? { ok: true, value: {} }
        : refused({ code: 10_049, description: "error creating store for stream" }),
    );
    expect([(await side.attempt("STREAM.CREATE.S")).ok, sent]).toEqual([ok, requests]);
  },
);
