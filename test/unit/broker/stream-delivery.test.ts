import { describe, expect, test } from "bun:test";
import { describeFabrics } from "../../contract/fabric/fabric-implementations.ts";
import { account, stream, takesStream } from "../accounts/account-options.ts";
import { AccountTable } from "./account-table.ts";

describeFabrics("stream imports", ({ create }) => {
  function table(): AccountTable {
    return new AccountTable(create, [
      account("A", { exports: [stream(">")] }),
      account("B", {
        imports: [
          takesStream("A", "foo.>", { prefix: "p" }),
          takesStream("A", "bar.*.*", { to: "b.$2.$1" }),
          takesStream("A", "lit", { to: "x.lit" }),
          takesStream("A", "same.*"),
        ],
      }),
    ]);
  }

  /**
   * What a subscriber in B receives of the messages published in A, as observed with nats-server.
   */
  const cases: readonly (readonly [string, readonly string[], readonly string[]])[] = [
    ["p.foo.>", ["foo.a", "foo.a.b", "bar.1.2"], ["p.foo.a", "p.foo.a.b"]],
    ["p.foo.*", ["foo.a", "foo.a.b"], ["p.foo.a"]],
    ["p.*.*.b", ["foo.a.b", "foo.a.c"], ["p.foo.a.b"]],
    [
      ">",
      ["foo.a.b", "bar.1.2", "lit", "same.q", "other"],
      ["p.foo.a.b", "b.2.1", "x.lit", "same.q"],
    ],
    ["*.*", ["foo.a", "bar.1.2", "lit", "same.q", "other"], ["x.lit", "same.q"]],
    ["b.*.1", ["bar.1.2", "bar.2.1"], ["b.2.1"]],
    ["b.2.*", ["bar.1.2", "bar.2.1"], ["b.2.1"]],
    ["x.*", ["lit"], ["x.lit"]],
    ["lit", ["lit"], []],
    ["same.>", ["same.a", "same.b.c"], ["same.a"]],
    ["*.>", ["foo.a", "lit"], ["p.foo.a", "x.lit"]],
  ];

  describe("streams of another account", () => {
    for (const [subject, published, seen] of cases) {
      test(`${subject} sees ${seen.join(", ") || "nothing"}`, () => {
        const accounts = table();
        const [a, b] = [accounts.client("A"), accounts.client("B")];
        b.send(`SUB ${subject} 1`);
        for (const one of published) {
          a.send(`PUB ${one} r 1`, "x");
        }
        expect(b.received()).toBe(seen.map((one) => `MSG ${one} 1 r 1\r\nx\r\n`).join(""));
      });
    }

    const whole = (source: string, destination: string, weight = 100) => ({
      source,
      destinations: [{ destination, weight, cluster: null }],
    });

    /**
     * What `>` in B sees; imports are `foo.>`, `bar.*.*` and `lit` of A, the first as `p.foo.>`.
     */
    const mapped: readonly (readonly [string, readonly ReturnType<typeof whole>[], string[]])[] = [
      ["a rename applies to them, too", [whole("bar.*.*", "n.$2.$1")], ["p.foo.a", "n.2.1", "lit"]],
      ["it applies to the import's own name", [whole("p.>", "q.>")], ["q.foo.a", "bar.1.2", "lit"]],
      ["a prefix may go", [whole("p.foo.>", ">")], ["a", "bar.1.2", "lit"]],
      ["a literal one, too", [whole("lit", "x.y")], ["p.foo.a", "bar.1.2", "x.y"]],
      ["back to the exporter's name", [whole("p.foo.>", "foo.>")], ["foo.a", "bar.1.2", "lit"]],
      ["not by weight", [whole("lit", "x", 50)], ["p.foo.a", "bar.1.2", "lit"]],
      ["not for a part", [whole("bar.1.*", "x.$1")], ["p.foo.a", "bar.1.2", "lit"]],
      [
        "not when a part goes elsewhere",
        [whole("bar.1.2", "x"), whole("bar.>", "y.>")],
        ["p.foo.a", "bar.1.2", "lit"],
      ],
      ["not when tokens are lost", [whole("bar.*.*", "x.$1")], ["p.foo.a", "bar.1.2", "lit"]],
      ["not by chance", [whole("lit", "x.{{random(5)}}")], ["p.foo.a", "bar.1.2", "lit"]],
    ];
    for (const [name, mappings, seen] of mapped) {
      test(`mappings of the importing account: ${name}`, () => {
        const accounts = new AccountTable(create, [
          account("A", { exports: [stream(">")] }),
          account("B", {
            imports: [
              takesStream("A", "foo.>", { prefix: "p" }),
              takesStream("A", "bar.*.*"),
              takesStream("A", "lit"),
            ],
            mappings,
          }),
        ]);
        const [a, b] = [accounts.client("A"), accounts.client("B")];
        b.send("SUB > 1");
        for (const [at, one] of seen.entries()) {
          b.send(`SUB ${one} ${at + 2}`);
        }
        for (const one of ["foo.a", "bar.1.2", "lit"]) {
          a.send(`PUB ${one} 1`, "x");
        }
        const expected = seen.map(
          (one, at) => `MSG ${one} 1 1\r\nx\r\nMSG ${one} ${at + 2} 1\r\nx\r\n`,
        );
        expect(b.received()).toBe(expected.join(""));
      });
    }

    test("are shared by a queue group like local messages", () => {
      const accounts = table();
      const [a, one, other] = [accounts.client("A"), accounts.client("B"), accounts.client("B")];
      one.send("SUB p.> q 1");
      other.send("SUB p.> q 1");
      for (let i = 0; i < 20; i++) {
        a.send("PUB foo.a 1", "x");
      }
      const [first, second] = [one.received().length, other.received().length];
      expect(first + second).toBe(20 * "MSG p.foo.a 1 1\r\nx\r\n".length);
      expect(Math.min(first, second)).toBeGreaterThan(0);
    });

    test("stop after UNSUB, and count towards its limit", () => {
      const accounts = table();
      const [a, b] = [accounts.client("A"), accounts.client("B")];
      b.send("SUB p.foo.* 1", "UNSUB 1 2");
      for (let i = 0; i < 3; i++) {
        a.send(`PUB foo.a 1`, String(i));
      }
      expect(b.received()).toBe("MSG p.foo.a 1 1\r\n0\r\nMSG p.foo.a 1 1\r\n1\r\n");
      b.send("SUB p.foo.* 2", "UNSUB 2");
      a.send("PUB foo.a 1", "x");
      expect(b.received()).toBe("");
    });

    test("flow one way: messages published in the importer stay there", () => {
      const accounts = table();
      const [a, b] = [accounts.client("A"), accounts.client("B")];
      a.send("SUB > 1");
      b.send("SUB p.> 1", "PUB p.foo.a 1", "x");
      expect(a.received()).toBe("");
      expect(b.received()).toBe("MSG p.foo.a 1 1\r\nx\r\n");
    });
  });
});
