// Tests publishes that request a trace. The fabric passes them to its caller unchanged, and
// delivers them when told to. The contents of trace events are tested elsewhere.

import { expect, test } from "bun:test";
import { linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage, text } from "./fabric-stage.ts";

function hpub(subject: string, headers: string, body = "hi"): string {
  const sizes = `${headers.length} ${headers.length + body.length}`;
  return `HPUB ${subject} ${sizes}\r\n${headers}${body}\r\n`;
}

function block(...lines: readonly string[]): string {
  return ["NATS/1.0", ...lines, "", ""].join("\r\n");
}

const dest = "Nats-Trace-Dest: t";
const untouched = { inMessages: 0, inBytes: 0, outMessages: 0, outBytes: 0 };

describeFabrics("a publish that asks for a trace", (implementation) => {
  const stage = (): Stage => new Stage(implementation.create(1));

  test("is passed to TypeScript before it is processed", () => {
    const here = stage();
    here.fabric.setMappedSubjects(here.account, ["a"]);
    const permissions = here.permissions({ publishAllow: [] });
    const client = here.client({ verbose: true, permissions });
    client.send("SUB > 1\r\n");
    client.received();
    const asked = block(dest);
    expect(client.send(hpub("a _R_.x", asked))).toEqual([
      `traced subject=a reply=_R_.x headers=${asked} body=hi`,
    ]);
    expect(client.received()).toBe("");
    expect(here.fabric.slotCounters(client.slot)).toMatchObject(untouched);
    expect(here.fabric.accountCounters(here.account)).toMatchObject(untouched);
    expect(here.fabric.totals()).toMatchObject(untouched);
  });

  test("is also one that names Nmqtt-Retain, at any position, if that is switched on", () => {
    const here = stage();
    const client = here.client();
    expect(client.send(hpub("a", block("Nmqtt-Retain: 1")))).toEqual([]);
    here.fabric.setReportsRetained(true);
    for (let length = 0; length < 40; length++) {
      const before = `q: ${"q".repeat(length)}`;
      expect(client.send(hpub("a", block(before, "Nmqtt-Retain:1")))).toHaveLength(1);
      expect(client.send(hpub("a", `NATS/1.0\r\n${before}Nmqtt-Retai`, "n"))).toEqual([]);
    }
  });

  test("is detected wherever the trace header is in a header block of any length", () => {
    const client = stage().client();
    for (let before = 10; before < 150; before += 1) {
      for (const after of [0, 1, 16, 40, 120]) {
        const asked = `${"D".repeat(before)}Nats-Trace-Dest${"D".repeat(after)}`;
        expect(client.send(hpub("a", asked, ""))).toEqual([`traced subject=a headers=${asked}`]);
      }
    }
  });

  test("is not detected if the header name differs, is truncated or is in the body", () => {
    const client = stage().client();
    for (const other of [
      "nats-trace-dest",
      "Nats-Trace-Des",
      "Nats-Trace_Dest",
      "ats-Trace-Dest",
    ]) {
      expect(client.send(hpub("a", block(`${other}: t`)))).toEqual([]);
    }
    expect(client.send(hpub("a", "NATS/1.0\r\nNats-Trace-Des", "t: x"))).toEqual([]);
    expect(client.send(hpub("a", "NATS/1.0\rNats-Trace-Dest"))).toEqual([]);
    expect(client.send(hpub("a", "NATS/1.0\rtraceparent"))).toEqual([]);
    expect(client.send(hpub("a", block("traceparent: t"), dest))).toEqual([]);
    expect(client.send(`PUB a ${dest.length}\r\n${dest}\r\n`)).toEqual([]);
    expect(client.send(`HPUB a 0 ${dest.length}\r\n${dest}\r\n`)).toEqual([]);
  });

  test("is detected when it arrives in pieces or together with other messages", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB > 1\r\n");
    const op = hpub("a", block(dest), "x".repeat(200_000));
    const events = [op.slice(0, 20), op.slice(20, 100_000), `${op.slice(100_000)}PUB b 0\r\n\r\n`];
    expect(events.flatMap((chunk) => client.send(chunk)).length).toBe(1);
    expect(client.received()).toBe("MSG b 1 0\r\n\r\n");
  });

  test("is detected by its traceparent header only in accounts that enable that", () => {
    const here = stage();
    const account = here.fabric.openAccount();
    const [client, stranger] = [here.client(), here.client({ account })];
    here.fabric.setTracesParents(here.account, true);
    for (const name of ["traceparent", "TraceParent", "TRACEPARENT", "x-traceparentx"]) {
      for (let before = 0; before < 36; before += 1) {
        const asked = block(`${"t".repeat(before)}${name}: 1`);
        expect(client.send(hpub("a", asked)).length).toBe(1);
      }
      expect(stranger.send(hpub("a", block(`${name}: 1`)))).toEqual([]);
    }
    expect(client.send(hpub("a", block("trace-parent: 1", "tracePARENS: 1")))).toEqual([]);
    here.fabric.setTracesParents(here.account, false);
    expect(client.send(hpub("a", block("traceparent: 1")))).toEqual([]);
  });
});

describeFabrics("publishTraced", (implementation) => {
  const asked = block(dest);

  /** Returns the result of `publishTraced` for one publish of this client. */
  function taken(
    here: Stage,
    client: Client,
    asAsked: string,
    { as = asAsked, delivers = true, headers = asked } = {},
  ): number {
    const other = headers === asked ? undefined : bytes(headers);
    let given = Number.NaN;
    client.send(hpub(asAsked, asked), () => {
      given = here.fabric.publishTraced(client.slot, as, delivers, other);
    });
    return given;
  }

  const sizes = `${asked.length} ${asked.length + 2}`;
  const stage = (): Stage => new Stage(implementation.create(1));

  test("counts the publish, answers +OK and delivers it", () => {
    const here = stage();
    const client = here.client({ verbose: true });
    client.send("SUB > 1\r\n");
    client.received();
    client.send(`HPUB a re ${sizes}\r\n${asked}hi\r\n`, () => {
      expect(here.fabric.publishTraced(client.slot, "a", true)).toBe(1);
    });
    expect(client.received()).toBe(`+OK\r\nHMSG a 1 re ${sizes}\r\n${asked}hi\r\n`);
    const inBytes = asked.length + 2;
    expect(here.fabric.slotCounters(client.slot)).toMatchObject({ inMessages: 1, inBytes });
    expect(here.fabric.accountCounters(here.account)).toMatchObject({ inMessages: 1, inBytes });
    expect(here.fabric.totals()).toMatchObject({ inMessages: 1, inBytes });
  });

  test("delivers under another subject and with another header block", () => {
    const here = stage();
    const [client, plain] = [here.client(), here.client({ headers: false })];
    here.fabric.subscribeInternal(here.account, "b", "", 7);
    plain.send("SUB > 1\r\n");
    client.send("SUB b 2\r\n");
    const other = block("Other: 1", "And: more than there was before");
    expect(taken(here, client, "a", { as: "b", headers: other })).toBe(3);
    expect(client.received()).toBe(
      `HMSG b 2 ${other.length} ${other.length + 2}\r\n${other}hi\r\n`,
    );
    expect(plain.received()).toBe("MSG b 1 2\r\nhi\r\n");
    expect(here.rows).toMatchObject([
      { receiver: 7, subject: "b", headers: other, body: "hi", origin: client.slot },
    ]);
    expect(here.fabric.slotCounters(client.slot)).toMatchObject({ inBytes: other.length + 2 });
  });

  test("only checks and counts a trace-only message", () => {
    const here = stage();
    const client = here.client({ verbose: true });
    client.send("SUB a 1\r\nSUB re 2\r\n");
    client.received();
    expect(taken(here, client, "a", { delivers: false })).toBe(0);
    client.send(`HPUB nobody re ${sizes}\r\n${asked}hi\r\n`, () => {
      expect(here.fabric.publishTraced(client.slot, "nobody", false)).toBe(0);
    });
    expect(client.received()).toBe("+OK\r\n+OK\r\n");
    expect(here.fabric.slotCounters(client.slot)).toMatchObject({ inMessages: 2, outMessages: 0 });
  });

  test("rejects denied and reserved subjects, whether or not the message is to be delivered", () => {
    const here = stage();
    const client = here.client({ permissions: here.permissions({ publishDeny: ["no"] }) });
    client.send("SUB > 1\r\n");
    for (const delivers of [true, false]) {
      expect(taken(here, client, "no", { delivers })).toBe(-1);
      expect(taken(here, client, "a", { as: "no", delivers })).toBe(-1);
      expect(taken(here, client, "a", { as: "_GR_.x", delivers })).toBe(-1);
      expect(taken(here, client, "a _R_.x", { as: "a", delivers })).toBe(-2);
    }
    expect(client.received()).toBe("");
    expect(here.fabric.slotCounters(client.slot)).toMatchObject({ inMessages: 8 });
  });

  test("does not map the subject again, and can produce a 503", () => {
    const here = stage();
    here.fabric.setMappedSubjects(here.account, ["a"]);
    const client = here.client();
    client.send("SUB re 1\r\n");
    expect(taken(here, client, "a re", { as: "a" })).toBe(0);
    expect(client.received()).toBe(
      "HMSG re 1 33 33\r\nNATS/1.0 503\r\nNats-Subject: a\r\n\r\n\r\n",
    );
  });

  test("is required for delivery: without the call the publish is dropped", () => {
    const here = stage();
    const client = here.client();
    expect(client.send(`SUB > 1\r\n${hpub("a", asked)}PING\r\n`).length).toBe(1);
    expect(client.received()).toBe("PONG\r\n");
  });

  test("stalls its publisher like any other", () => {
    const here = stage();
    const [client, slow] = [here.client(), here.client()];
    slow.send("SUB a 1\r\n");
    here.fabric.setStallBytes(10);
    const events = client.send(hpub("a", asked), () => {
      here.fabric.publishTraced(client.slot, "a", true);
    });
    expect(events.at(-1)).toBe(`stalled by ${slow.slot}`);
  });
});

describeFabrics("a publish that is too large", (implementation) => {
  /** Returns the subject and header block that the operation reports. */
  function offence(line: string): readonly string[] {
    const client = new Stage(implementation.create(1)).client({ maxPayload: 10 });
    const parts: string[] = [];
    client.send(line, (op) => {
      parts.push(text(op.bytes, op.subjectStart, op.subjectLength));
      parts.push(text(op.bytes, op.headerStart, op.headerLength));
    });
    return parts;
  }

  test("reports its subject and the part of its header block that arrived with its line", () => {
    const asked = block(dest);
    const line = `HPUB a.b re ${asked.length} 1000\r\n`;
    expect(offence(`${line}${asked}xxx`)).toEqual(["a.b", asked]);
    expect(offence(`${line}${asked.slice(0, 20)}`)).toEqual(["a.b", asked.slice(0, 20)]);
    expect(offence(line)).toEqual(["a.b", ""]);
    expect(offence("PUB a 1000\r\nxxx")).toEqual(["", ""]);
  });
});

describeFabrics("inspection", (implementation) => {
  const publishes = [
    "PUB $JS.listed 0\r\n\r\n",
    "PUB a.listed 0\r\n\r\n",
    "PUB a other 0\r\n\r\n",
    hpub("a", block("Nats-Rollup: sub")),
    ...['{"SUBJects"', ' {"republish"', '{"mirror"', '{"sources"', '{"\\u0073'].map(
      (body) => `PUB a ${body.length}\r\n${body}\r\n`,
    ),
    hpub("a", block("Other: 1"), '{"subjects"'),
    'PUB a 7\r\n{"a":1}\r\n',
    "PUB a 7\r\nsubject\r\n",
    "PUB $JS.other inbox.1 0\r\n\r\n",
    hpub("a", block("Other: 1"), "Nats-"),
  ];

  test.each([
    ["only listed JetStream subjects without inboxes", null, 1],
    [
      "listed subjects, other reply subjects, Nats- headers and API fields with inboxes",
      ["inbox.>"],
      10,
    ],
  ])("selects %s", (_, inboxes, count) => {
    const here = new Stage(implementation.create(1));
    const permissions = here.permissions({ inspected: ["*.listed"], inboxes });
    for (const verbose of [false, true]) {
      const client = here.client({ permissions, verbose });
      const selected = publishes.filter((one) => client.send(one)[0]?.startsWith("traced"));
      expect(selected).toEqual(publishes.slice(0, count));
    }
  });

  test.each([
    ['{"stream_name":"dead', "r", true],
    ['{\n "config":"dead', "r", true],
    ['{"action":"dead', "r", true],
    ['{"pedantic":"dead', "r", true],
    ['{"config":"dea', "r", false],
    ['{"other":"dead', "r", false],
    ['{"config":"dead', "", false],
  ])(
    "selects a possible dead letter subject under any subject: %j %s",
    (body, reply, isSelected) => {
      const here = new Stage(implementation.create(1));
      for (const verbose of [false, true]) {
        const client = here.client({ permissions: here.permissions({}), verbose });
        const [first = ""] = client.send(`PUB a ${reply} ${body.length}\r\n${body}\r\n`);
        expect(first.startsWith("traced")).toBe(isSelected);
      }
    },
  );

  test.each([
    ["PUB a $KV.b.k 0\r\n\r\n", true],
    ["PUB a $O.b.M.k 0\r\n\r\n", true],
    ["PUB a imported.k 0\r\n\r\n", true],
    ["PUB $KV.b.k $KVM 0\r\n\r\n", false],
    [hpub("a", block("Nats-Rollup: all"), ""), true],
    [hpub("a", block("Nats-Rollup: sub\r\nNats-Rollup:ALL"), ""), true],
    [hpub("a", block("Nmqtt-Reply: r"), ""), true],
    [hpub("a", block("Nats-Rollup: sub"), "Nats-Rollup: all"), false],
  ])("selects a possible write to a bucket: %j %p", (publish, isSelected) => {
    const here = new Stage(implementation.create(1));
    here.fabric.setInspectedSubjects(here.account, [], ["imported.*"]);
    const clients = [here.client({ permissions: here.permissions({}) }), here.client()];
    const selected = clients.map(
      (client) => client.send(publish)[0]?.startsWith("traced") === true,
    );
    // The headers are selected for every user, so that the server can name the sender of a rollup.
    expect(selected).toEqual([isSelected, isSelected && publish.startsWith("HPUB")]);
  });

  test.each([
    ["PUB a hub.other 0\r\n\r\n", true],
    ["PUB $JS.get hub.own 0\r\n\r\n", true],
    ["PUB a hub.own 0\r\n\r\n", false],
    ["PUB a plain.other 0\r\n\r\n", false],
    ["PUB a my.inbox 0\r\n\r\n", false],
    ["PUB a _INBOX.other 0\r\n\r\n", false],
  ])("selects a reply subject that a hub may redirect: %j %p", (publish, isSelected) => {
    const here = new Stage(implementation.create(1));
    const plain = { cluster: "", namesAccount: false, takesOrigin: false };
    for (const name of ["hub", "plain"]) {
      const link = here.client({ isBucketHub: name === "hub" });
      here.fabric.links.open(link.slot, { ...plain, kind: linkKind.hub });
      link.send(`LS+ ${name}.*\r\nLS+ _INBOX.*\r\n`);
    }
    const permissions = here.permissions({ publishAllow: ["a", "$JS.>", "hub.own"] });
    const selected = [here.client({ permissions }), here.client()].map(
      (client) => client.send(publish)[0]?.startsWith("traced") === true,
    );
    expect(selected).toEqual([isSelected, false]);
  });

  test.each(["hub", "leaf"] as const)(
    "selects a %s's marked message if it may be redirected",
    (name) => {
      const here = new Stage(implementation.create(1));
      const link = here.client();
      const options = {
        kind: linkKind[name],
        cluster: "",
        namesAccount: false,
        takesOrigin: false,
      };
      here.fabric.links.open(link.slot, options);
      const isSelected = (line: string): boolean =>
        link.send(hpub("a", block(line)).replace("HPUB", "HMSG"))[0]?.startsWith("traced") === true;
      const lines = ["Midge-Restricted: publish", "Nats-Rollup: all"];
      expect(lines.map(isSelected)).toEqual([false, false]);
      here.fabric.setInspectedSubjects(here.account, [], ["imported.*"]);
      expect(lines.map(isSelected)).toEqual([true, false]);
    },
  );

  test("selects the subjects that the account lists for restricted and for confined users", () => {
    const here = new Stage(implementation.create(1));
    const clients = [
      here.client(),
      here.client({ permissions: here.permissions({}) }),
      here.client({ permissions: here.permissions({ inboxes: [] }) }),
    ];
    const selected = () =>
      clients.map((client) =>
        ["a.x", "b", "c"].filter((one) =>
          client.send(`PUB ${one} 0\r\n\r\n`)[0]?.startsWith("traced"),
        ),
      );
    here.fabric.setInspectedSubjects(here.account, ["a.*"], ["a.*", "b", "b"]);
    expect(selected()).toEqual([[], ["a.x"], ["a.x", "b"]]);
    here.fabric.setInspectedSubjects(here.account, [], []);
    expect(selected()).toEqual([[], [], []]);
  });

  test("can replace the subject and the body", () => {
    const here = new Stage(implementation.create(1));
    const client = here.client({ permissions: here.permissions({ inboxes: [] }) });
    client.send("SUB b 1\r\nPUB a re 2\r\nhi\r\n", () => {
      here.fabric.publishTraced(client.slot, "b", true, bytes(""), bytes("longer"));
    });
    expect(client.received()).toBe("MSG b 1 re 6\r\nlonger\r\n");
  });
});
