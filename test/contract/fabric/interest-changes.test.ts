// Tests the reports of changed interest that links and push consumers rely on.

import { beforeEach, describe, expect, test } from "bun:test";
import { type InterestChange, interestSource } from "../../../src/wasm/fabric.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { Stage } from "./fabric-stage.ts";

describeFabrics("interest changes", ({ create }) => {
  let here: Stage;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.watchInterest(here.account, true);
  });

  const taken = (): InterestChange[] => {
    const changes: InterestChange[] = [];
    for (
      let change = here.fabric.takeInterestChange();
      change !== null;
      change = here.fabric.takeInterestChange()
    ) {
      changes.push(change);
    }
    return changes;
  };
  /** Formats each change as `subject` or `subject queue`, followed by its current weight. */
  const changes = (): string[] =>
    taken()
      .map(({ subject, queue, weight }) => `${subject}${queue && ` ${queue}`} ${weight}`)
      .sort();

  test("the first subscription to a subject and the removal of the last are reported", () => {
    const client = here.client();
    client.send("SUB a 1\r\nSUB a 2\r\nSUB b.* 3\r\nSUB c.> 4\r\nSUB > 5\r\n");
    expect(changes()).toEqual(["> 1", "a 1", "b.* 1", "c.> 1"]);
    client.send("UNSUB 1\r\nUNSUB 3\r\nUNSUB 4\r\nUNSUB 5\r\n");
    expect(changes()).toEqual(["> 0", "b.* 0", "c.> 0"]);
    client.send("SUB a 6\r\n");
    expect(changes()).toEqual([]);
    client.close();
    expect(changes()).toEqual(["a 0"]);
  });

  test("a queue group is reported whenever its number of members changes", () => {
    const client = here.client();
    client.send("SUB a q 1\r\n");
    expect(changes()).toEqual(["a q 1"]);
    client.send("SUB a q 2\r\nSUB a q 3\r\nSUB a r 4\r\nSUB a 5\r\n");
    expect(changes()).toEqual(["a 1", "a q 3", "a r 1"]);
    client.send("UNSUB 1\r\n");
    expect(changes()).toEqual(["a q 2"]);
    client.close();
    expect(changes()).toEqual(["a 0", "a q 0", "a r 0"]);
  });

  test("interest that is added and removed between two polls is not reported", () => {
    const client = here.client();
    client.send("SUB a 1\r\nSUB a q 2\r\nSUB b.* 3\r\nUNSUB 1\r\nUNSUB 2\r\nUNSUB 3\r\n");
    expect(changes()).toEqual([]);
    client.send("SUB a 1\r\nSUB a q 2\r\n");
    changes();
    client.send("UNSUB 1\r\nUNSUB 2\r\nSUB a 3\r\nSUB a q 4\r\n");
    expect(changes()).toEqual([]);
  });

  test("a subscription that reaches its maximum is reported as removed", () => {
    const client = here.client();
    client.send("SUB a 1\r\nUNSUB 1 1\r\n");
    changes();
    here.publish("a", "");
    expect(changes()).toEqual(["a 0"]);
  });

  test("only watched accounts are reported, from the time the watch starts", () => {
    const other = here.fabric.openAccount();
    here.client({ account: other }).send("SUB a 1\r\n");
    expect(changes()).toEqual([]);
    here.fabric.watchInterest(other, true);
    here.client({ account: other }).send("SUB a 1\r\nSUB b 2\r\n");
    expect(taken()).toEqual([
      {
        account: other,
        subject: "b",
        queue: "",
        source: interestSource.local,
        weight: 1,
        isIncomplete: false,
      },
    ]);
    here.fabric.watchInterest(other, false);
    here.client({ account: other }).send("SUB c 1\r\n");
    expect(changes()).toEqual([]);
  });

  test("a shadow is reported in the exporting account, like its primary", () => {
    const importer = here.fabric.openAccount();
    here.fabric.watchInterest(importer, true);
    const client = here.client({ account: importer });
    const primary = client.subscribe("x.a", "1", { queue: "q" });
    here.fabric.addShadow(primary, here.account, "a", "x.a");
    const told = taken().map(({ account, subject, source }) => [account, subject, source]);
    expect(told.sort()).toEqual([
      [here.account, "a", interestSource.local],
      [importer, "x.a", interestSource.local],
    ]);
    here.fabric.unsubscribe(primary);
    expect(changes()).toEqual(["a q 0", "x.a q 0"]);
  });

  test("a service import is reported separately from subscribers to the same subject", () => {
    const own = here.fabric.subscribeInternal(
      here.account,
      "a",
      "",
      1,
      interestSource.serviceImport,
    );
    here.fabric.subscribeInternal(here.account, "a", "", 2);
    const told = taken().map(({ subject, source, weight }) => ({ subject, source, weight }));
    expect(told).toEqual([
      { subject: "a", source: interestSource.serviceImport, weight: 1 },
      { subject: "a", source: interestSource.local, weight: 1 },
    ]);
    here.fabric.unsubscribe(own);
    expect(taken().map(({ source, weight }) => [source, weight])).toEqual([
      [interestSource.serviceImport, 0],
    ]);
  });

  test("a closed account is no longer reported", () => {
    const other = here.fabric.openAccount();
    here.fabric.watchInterest(other, true);
    const client = here.client({ account: other });
    client.send("SUB a 1\r\n");
    changes();
    here.client().send("SUB b 1\r\nSUB c 2\r\n");
    client.close();
    here.fabric.closeAccount(other);
    expect(changes()).toEqual(["b 1", "c 1"]);
  });
});

describe("interest changes that are never polled", () => {
  describeFabrics("are bounded", ({ name, create }) => {
    // The twin uses linear scans throughout.
    const isSlow = name === "plain twin";

    test.skipIf(isSlow)("report an overflow once when they exceed the limit", () => {
      const here = new Stage(create(1));
      here.fabric.watchInterest(here.account, true);
      const client = here.client();
      const count = 70_000;
      for (let start = 0; start < count; start += 10_000) {
        const ops = Array.from({ length: 10_000 }, (_, index) => {
          const number = start + index;
          return `SUB s.${number} ${number}\r\n`;
        });
        client.send(ops.join(""));
      }
      let [told, missing] = [0, 0];
      for (
        let change = here.fabric.takeInterestChange();
        change !== null;
        change = here.fabric.takeInterestChange()
      ) {
        if (change.isIncomplete) {
          missing++;
        } else {
          told++;
        }
      }
      expect([told, missing]).toEqual([70_000 - 65_536, 1]);
      client.send("UNSUB 1\r\n");
      expect(here.fabric.takeInterestChange()?.subject).toBe("s.1");
      expect(here.fabric.takeInterestChange()).toBeNull();
    });
  });
});
