// Tests subjects that differ only in their last token. A match cached for one must give exactly the
// right result for the others, even as subscriptions change.

import { expect, test } from "bun:test";
import { describeFabrics } from "./fabric-implementations.ts";
import { Stage } from "./fabric-stage.ts";

describeFabrics("subjects that differ only in their last token", (implementation) => {
  const stage = (): Stage => new Stage(implementation.create(1));
  const shown = (sids: readonly (readonly [string, number])[]): string =>
    sids.map(([subject, sid]) => `MSG ${subject} ${sid} 0\r\n\r\n`).join("");

  test("a wildcard in that position matches each such subject", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB _INBOX.one.* 1\r\nSUB _INBOX.two.* 2\r\n");
    for (const name of ["a", "b", "c"]) {
      expect(here.publish(`_INBOX.one.${name}`, "")).toBe(1);
      expect(here.publish(`_INBOX.two.${name}`, "")).toBe(1);
      expect(client.received()).toBe(
        shown([
          [`_INBOX.one.${name}`, 1],
          [`_INBOX.two.${name}`, 2],
        ]),
      );
    }
  });

  test("a literal pattern matches only its own subject, whichever was cached before", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB a.* 1\r\n");
    here.publish("a.x", "");
    client.send("SUB *.x 2\r\nSUB a.x.> 3\r\nSUB a.x 4\r\n");
    client.received();
    here.publish("a.y", "");
    here.publish("a.x", "");
    here.publish("a.y", "");
    expect(client.received()).toBe(
      shown([
        ["a.y", 1],
        ["a.x", 1],
        ["a.x", 2],
        ["a.x", 4],
        ["a.y", 1],
      ]),
    );
  });

  test("an empty last token does not match", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB a.* 1\r\nSUB a.> 2\r\n");
    expect(here.publish("a.x", "")).toBe(2);
    expect(here.publish("a.", "")).toBe(0);
    expect(here.publish("a.x.y", "")).toBe(1);
    client.received();
  });

  test("an added or removed pattern takes effect immediately", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB a.b.* 1\r\n");
    expect(here.publish("a.b.x", "")).toBe(1);
    client.send("SUB a.*.* 2\r\n");
    expect(here.publish("a.b.y", "")).toBe(2);
    client.send("SUB > 3\r\n");
    expect(here.publish("a.b.y", "")).toBe(3);
    client.send("UNSUB 1\r\nUNSUB 3\r\n");
    client.received();
    expect(here.publish("a.b.z", "")).toBe(1);
    expect(client.received()).toBe(shown([["a.b.z", 2]]));
    client.send("UNSUB 2\r\n");
    expect(here.publish("a.b.z", "")).toBe(0);
  });

  test("a subscription that reaches its maximum gets that message but not the next", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB in.* 1\r\nUNSUB 1 2\r\n");
    expect(here.publish("in.a", "")).toBe(1);
    expect(here.publish("in.b", "")).toBe(1);
    expect(here.publish("in.c", "")).toBe(0);
    client.send("SUB in.* 2\r\n");
    expect(here.publish("in.d", "")).toBe(1);
  });

  test("ack subjects are cached by consumer, ignoring the last five tokens, unless a pattern depends on them", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB $JS.ACK.S.C.> 1\r\nSUB $JS.ACK.S.D.> 2\r\n");
    const reaches = (rest: string): number => here.publish(`$JS.ACK.S.${rest}`, "");
    expect([reaches("C.1.2.3.4.5"), reaches("C.1.9.9.9.9"), reaches("D.1.2.3.4.5")]).toEqual([
      1, 1, 1,
    ]);
    expect([reaches("C.1..3.4.5"), reaches("C.1.2.3.4."), reaches("C.")]).toEqual([0, 0, 0]);
    expect([
      reaches("C"),
      reaches("C.1"),
      reaches("C.1.2.3.4.5.6"),
      reaches("E.1.2.3.4.5"),
    ]).toEqual([0, 1, 1, 0]);
    client.send("SUB $JS.ACK.S.C.*.7.> 3\r\n");
    expect([reaches("C.1.2.3.4.5"), reaches("C.1.7.3.4.5"), reaches("C.2.7.3.4.5")]).toEqual([
      1, 2, 2,
    ]);
    client.send("UNSUB 1\r\n");
    expect([reaches("C.1.2.3.4.5"), reaches("C.1.7.3.4.5")]).toEqual([0, 1]);
    client.received();
    client.send("PUB $JS.ACK.S.D.1.2.3.4.5 1\r\nx\r\nPUB $JS.ACK.S.D.1.2.3.4.6 1\r\ny\r\n");
    expect(client.received()).toBe(
      "MSG $JS.ACK.S.D.1.2.3.4.5 2 1\r\nx\r\nMSG $JS.ACK.S.D.1.2.3.4.6 2 1\r\ny\r\n",
    );
  });

  test("a pattern that only fixes the token count matches all ack subjects with that count", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB $JS.ACK.S.C.*.*.*.*.* 1\r\n");
    const rests = ["C.1.2.3.4.5", "C.6.7.8.9.0", "C.1.2.3.4", "C.1.2.3.4.5.6", "D.1.2.3.4.5"];
    const reached = (): number[] =>
      [...rests, ...rests].map((rest) => here.publish(`$JS.ACK.S.${rest}`, ""));
    expect(reached()).toEqual([1, 1, 0, 0, 0, 1, 1, 0, 0, 0]);
    client.send("SUB $JS.ACK.S.*.*.*.8.*.* 2\r\n");
    expect(reached()).toEqual([1, 2, 0, 0, 0, 1, 2, 0, 0, 0]);
  });

  test("matching is correct with more or longer prefixes than the cache can store", () => {
    const here = stage();
    const client = here.client();
    const names = Array.from({ length: 300 }, (_, index) => `p${index}.${"x".repeat(index + 1)}`);
    client.send(names.map((name, index) => `SUB ${name}.* ${index}\r\n`).join(""));
    for (const last of ["a", "b"]) {
      for (const [index, name] of names.entries()) {
        expect(here.publish(`${name}.${last}`, "")).toBe(1);
        expect(client.received()).toBe(shown([[`${name}.${last}`, index]]));
      }
    }
  });
});
