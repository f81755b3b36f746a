// Tests the note with which `midge definitions` names the entries that have one replica.

import { expect, test } from "bun:test";
import { BunHost } from "../../src/host/bun-host.ts";
import { apply } from "../support/apply-scenario.ts";
import { startAccounts, waitMillis } from "../support/definitions/accounts.ts";
import { commandResult } from "../support/run-command.ts";
import { serverCommand } from "../support/server-process.ts";

test(
  "midge definitions names the unreplicated entries apart from its output, and still succeeds",
  async () => {
    await using accounts = await startAccounts(serverCommand(), { APP: {} }, 2);
    const url = accounts.urlOf("APP");
    async function notes(...streams: readonly string[]): Promise<readonly string[]> {
      const printed: string[] = [];
      const words = ["definitions", ...streams, "-s", url];
      const { text, code } = await commandResult(new BunHost("midge"), words, {
        fail: (note) => printed.push(note.slice(0, note.indexOf(". "))),
      });
      expect([code, JSON.parse(text)]).toEqual([0, expect.any(Object)]);
      return printed;
    }
    expect(await notes()).toEqual([]);

    const file = {
      streams: [{ name: "A" }, { name: "B" }, { name: "SAFE", replicas: 2 }],
      buckets: [{ name: "carts" }, { name: "safe", replicas: 2 }],
      object_stores: [{ name: "files" }, { name: "safe", replicas: 2 }],
    };
    expect(await apply(url, JSON.stringify(file))).toEndWith("exit 0");
    expect(await notes()).toEqual(["note: A, B, carts and 1 more have one replica"]);
    expect(await notes("SAFE", "OBJ_files")).toEqual(["note: files has one replica"]);
    expect(await notes("SAFE", "KV_safe", "OBJ_safe")).toEqual([]);
  },
  waitMillis * 2,
);
