import { beforeEach, describe, expect, test } from "bun:test";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { OtherServers } from "../../../src/system/other-servers.ts";
import type { SlotIndex } from "../../../src/wasm/fabric-handles.ts";
import { SystemRig } from "./system-rig.ts";

const elsewhere = 7 as SlotIndex;

describe("other servers", () => {
  let rig: SystemRig;
  let others: OtherServers;
  let counted: string[];
  let met: number;

  beforeEach(() => {
    rig = new SystemRig();
    counted = [];
    met = 0;
    const { channel, stamps, time } = rig;
    others = new OtherServers({
      channel,
      stamps,
      clock: time,
      timers: time,
      log: new SilentLog(),
      serverId: "NID",
      accounts: {
        isKnown: (account) => account === "A",
        isLimited: () => true,
        count: (...told) => counted.push(told.join(" ")),
      },
      onNew: () => {
        met += 1;
      },
    });
  });

  /** Delivers a message as if it had arrived over a link. */
  function hear(subject: string, body: object): void {
    rig.operator.publish(subject, JSON.stringify(body), { origin: elsewhere });
  }

  const stats = (id: string, seq: number): object => ({
    server: { id, name: id, seq },
    statsz: {},
  });

  test("are counted as long as their events arrive", () => {
    hear("$SYS.SERVER.N1.STATSZ", stats("N1", 1));
    hear("$SYS.SERVER.N1.STATSZ", stats("N1", 2));
    hear("$SYS.SERVER.N2.STATSZ", stats("N2", 5));
    hear("$SYS.SERVER.NID.STATSZ", stats("NID", 9));
    expect([others.count, met]).toEqual([2, 2]);
    hear("$SYS.SERVER.N2.SHUTDOWN", { id: "N2", seq: 6 });
    expect([...others.all].map(({ id }) => id)).toEqual(["N1"]);
    rig.time.advance(100_000);
    hear("$SYS.SERVER.N1.STATSZ", stats("N1", 3));
    rig.time.advance(100_000);
    expect(others.count).toBe(1);
    rig.time.advance(200_000);
    expect(others.count).toBe(0);
  });

  test("report an account's connection count until they leave", () => {
    const told = (conns: number, seq: number): object => ({
      server: { id: "N1", name: "n", seq },
      acc: "A",
      conns,
      leafnodes: 1,
    });
    hear("$SYS.SERVER.ACCOUNT.A.CONNS", told(3, 1));
    hear("$SYS.SERVER.ACCOUNT.A.CONNS", told(9, 1));
    hear("$SYS.SERVER.ACCOUNT.B.CONNS", { ...told(3, 2), acc: "B" });
    hear("$SYS._INBOX_.NID", told(4, 3));
    expect(counted).toEqual(["A N1 3 1", "A N1 4 1"]);
    hear("$SYS.SERVER.N1.LAMEDUCK", { id: "N1" });
    expect(counted.at(-1)).toBe("A N1 0 0");
  });

  test("are asked for an account's connection count", () => {
    const heard = rig.hear("$SYS.REQ.ACCOUNT.*.CONNS");
    others.askFor("A");
    expect(heard).toMatchObject([{ subject: "$SYS.REQ.ACCOUNT.A.CONNS", body: { acc: "A" } }]);
  });

  test.each(["", "{", "[]", '{"server":3}', '{"server":{"id":4}}', "null"])(
    "that send %j are ignored",
    (body) => {
      for (const subject of [
        "$SYS.SERVER.N1.STATSZ",
        "$SYS.SERVER.ACCOUNT.A.CONNS",
        "$SYS.SERVER.N1.SHUTDOWN",
      ]) {
        rig.operator.publish(subject, body, { origin: elsewhere });
      }
      expect([others.count, counted]).toEqual([0, []]);
    },
  );
});
