// Tests parsing of input from other servers. The fabric delivers messages itself, and passes all
// other lines to its caller unchanged.

import { beforeEach, expect, test } from "bun:test";
import { type LinkKind, linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { type Client, Stage } from "./fabric-stage.ts";

const { route, gateway, leaf } = linkKind;

describeFabrics("protocol lines on links", ({ create }) => {
  let here: Stage;
  let client: Client;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
    client = here.client();
    client.send("SUB a 1\r\nSUB a q 2\r\n");
  });

  function link(kind: LinkKind, namesAccount = kind !== leaf): Client {
    const opened = here.client({ echo: false, noResponders: false });
    const options = { kind, cluster: "", namesAccount, takesOrigin: false };
    here.fabric.links.open(opened.slot, options);
    return opened;
  }

  test.each([
    ["RMSG A a 2", "MSG a 1 2"],
    ["RMSG A a back 2", "MSG a 1 back 2"],
    ["RMSG A a | other 2", "MSG a 1 2"],
    ["RMSG A a | q other 2", "MSG a 1 2,MSG a 2 2"],
    ["RMSG\tA  a + back\tother  q 2 ", "MSG a 1 back 2,MSG a 2 back 2"],
    ["LMSG lc A a 0 2", "MSG a 1 2"],
    ["LMSG lc A a + back q 0 2", "MSG a 1 back 2,MSG a 2 back 2"],
    ["rmsg A a 2", "MSG a 1 2"],
    ["RMSG unknown a 2", ""],
    ["RMSG A nobody 2", ""],
  ])("a route sends %s", (line, expected) => {
    const from = link(route);
    expect(from.send(`${line}\r\nhi\r\n`)).toEqual([]);
    const lines = client.received().split("\r\nhi\r\n").slice(0, -1);
    expect(lines.join()).toBe(expected);
  });

  const response = '{"type":"io.nats.jetstream.api.v1.stream_msg_get_response"';
  test.each([
    ["a direct get", leaf, "Nats-Stream: S", 300, "", true],
    ["an imported request", leaf, "A: b\r\nNats-Request-Info: {}", 300, "", true],
    ["an API response", leaf, "", 400 + 8192, response, true],
    ["a larger API response", leaf, "", 401 + 8192, response, false],
    ["a body above the limit", leaf, "Nats-Stream: S", 301, "", false],
    ["huge headers", leaf, `Nats-Stream: ${"S".repeat(8192)}`, 300, "", false],
    ["the publisher's headers", leaf, "Nats-Msg-Id: 1", 300, "", false],
    ["a plain message", leaf, "", 301, "", false],
    ["an API response on a route", route, "", 301, response, false],
  ])("above the payload limit: %s", (_, kind, header, size, start, isDelivered) => {
    const from = link(kind, false);
    const block = header === "" ? "" : `NATS/1.0\r\n${header}\r\n\r\n`;
    const body = start.padEnd(size, "x");
    const verb = kind === leaf ? "LMSG" : "RMSG";
    const line = block === "" ? `${verb} a` : `HMSG a ${block.length}`;
    // Use a system link, so that the message is not passed to the caller to have Nats-Request-Info
    // rewritten.
    from.set({ maxPayload: 300, isSystem: true });
    const ops = from.send(`${line} ${block.length + size}\r\n${block}${body}\r\n`);
    expect(JSON.stringify(ops).includes("payloadTooLarge")).toBe(!isDelivered);
    expect(client.received().includes(body)).toBe(isDelivered);
  });

  test("a single-account link omits the account name", () => {
    link(leaf).send("LMSG a 2\r\nhi\r\nLMSG a | q 1\r\nx\r\n");
    link(route, false).send("RMSG a r 1\r\ny\r\n");
    expect(client.received()).toBe(
      "MSG a 1 2\r\nhi\r\nMSG a 1 1\r\nx\r\nMSG a 2 1\r\nx\r\nMSG a 1 r 1\r\ny\r\n",
    );
  });

  test("headers are separated from the body", () => {
    const block = "NATS/1.0\r\nK: v\r\n\r\n";
    link(route).send(`HMSG A a back 18 20\r\n${block}hi\r\n`);
    expect(client.received()).toBe(`HMSG a 1 back 18 20\r\n${block}hi\r\n`);
  });

  test("other lines are passed to TypeScript intact, in order with the messages", () => {
    const from = link(route);
    const said = from.send("A+ A\r\nRMSG A a 1\r\nx\r\nPING\r\nRS+ B b\nINFO {}\r\n");
    expect(said).toEqual([
      "linkLine body=A+ A",
      "linkLine body=PING",
      "linkLine body=RS+ B b",
      "linkLine body=INFO {}",
    ]);
    expect(client.received()).toBe("MSG a 1 1\r\nx\r\n");
  });

  test("the result is the same wherever the input is split", () => {
    const from = link(route);
    for (const byte of "RS+ A b\r\nRMSG A a + r q 4\r\nx\r\ny\r\nRMSG A a 0\r\n\r\n") {
      from.send(byte);
    }
    expect(client.received()).toBe(
      "MSG a 1 r 4\r\nx\r\ny\r\nMSG a 2 r 4\r\nx\r\ny\r\nMSG a 1 0\r\n\r\n",
    );
  });

  test("interest is added and removed inside the fabric", () => {
    const from = link(route);
    const wanted = (): string[] =>
      here.fabric
        .subscriptionsOf(from.slot)
        .map(({ subject, queue, max }) => `${subject} ${queue} ${max}`)
        .sort();
    from.send(
      "RS+ A b\r\nrs+ A b q 3\r\nRS+\tA  c.*\r\nLS+ lc A b\r\nLS+ lc A b q 2\r\nRS+ A b\r\n",
    );
    expect(wanted()).toEqual(["b  1", "b  1", "b q 2", "b q 3", "c.*  1"]);
    from.send("RS+ A b q 5\r\nRS- A nothing\r\nRS- A b\r\nLS- lc A b q\r\nRS+ A a..b\r\n");
    expect(wanted()).toEqual(["b  1", "b q 5", "c.*  1"]);
    client.send("PUB b 1\r\nx\r\n");
    expect(from.received()).toBe("RMSG A b | q 1\r\nx\r\n");
    from.send("RS- A b q\r\nLS- lc A b\r\nRS- A c.*\r\n");
    expect(wanted()).toEqual([]);
  });

  test("lines that the session must decide on are passed to TypeScript", () => {
    const from = link(leaf);
    const permissions = here.permissions({ publishDeny: ["no.>"], subscribeDeny: ["not.*"] });
    from.set({ permissions });
    expect(from.send("LS+ not.x\r\nLS+ yes\r\nLS+ not.x.>\r\n")).toEqual([
      "linkLine body=LS+ not.x",
    ]);
    expect(from.send("LMSG no.x 1\r\nx\r\nLMSG a 1\r\nx\r\nLMSG $LDS.x 1\r\nx\r\n")).toEqual([
      "publishDenied subject=no.x",
    ]);
    expect(client.received()).toBe("MSG a 1 1\r\nx\r\n");
    client.send("PUB not.x 1\r\nx\r\nPUB not.x.y 1\r\nx\r\n");
    expect(from.received()).toBe("LMSG not.x.y 1\r\nx\r\n");
    from.set({ permissions, decidesSubscriptions: true });
    expect(from.send("LS+ b\r\nLS- yes\r\n")).toEqual(["linkLine body=LS+ b"]);
  });

  test("interest beyond a link's subscription limit is passed to TypeScript", () => {
    const from = link(leaf);
    from.set({ maxSubscriptions: 2 });
    expect(from.send("LS+ b\r\nLS+ c\r\nLS+ d\r\n")).toEqual(["linkLine body=LS+ d"]);
    expect(from.send("LS- b\r\nLS+ d\r\n")).toEqual([]);
  });

  test("a link is sent only the subjects that its permissions allow", () => {
    const to = link(leaf);
    const permissions = here.permissions({ subscribeAllow: ["a.*"], subscribeDeny: ["a.no"] });
    to.set({ permissions });
    expect(to.send("LS+ a.yes\r\nLS+ b\r\nLS+ >\r\nLS+ a.*\r\n")).toEqual([
      "linkLine body=LS+ b",
      "linkLine body=LS+ >",
    ]);
    client.send("PUB a.yes 1\r\nx\r\nPUB a.no 1\r\nx\r\nPUB b 1\r\nx\r\nPUB a.b 1\r\nx\r\n");
    expect(to.received()).toBe("LMSG a.yes 1\r\nx\r\nLMSG a.b 1\r\nx\r\n");
  });

  test("messages of leaf nodes on mapped subjects wait for a decision", () => {
    here.fabric.setMappedSubjects(here.account, ["old.*"]);
    const bytes = "LMSG new.a 1\r\nx\r\nLMSG old.b 1\r\nx\r\nLMSG old.a + r q p 2\r\nhi\r\n";
    expect(link(leaf).send(bytes)).toEqual([
      "mapped subject=old.b body=x",
      "mapped subject=old.a reply=r queue=q p body=hi",
    ]);
    const routed = link(route).send("RMSG A old.a 1\r\nx\r\n");
    expect(routed).toEqual([]);
  });

  test("messages before the link is connected wait for a decision", () => {
    const from = link(route);
    from.set({ connected: false });
    const said = from.send("CONNECT {}\r\nRMSG A a 1\r\nx\r\n", () => {
      expect(client.received()).toBe("");
      if (here.fabric.op.kind === 9) {
        from.set({ connected: true });
      }
    });
    expect(said).toEqual(["linkLine body=CONNECT {}", "early"]);
    expect(client.received()).toBe("MSG a 1 1\r\nx\r\n");
  });

  test.each([
    [route, "RMSG A a\r\n", "badArguments"],
    [route, "RMSG A 2\r\nhi\r\n", "badArguments"],
    [route, "RMSG A a b c 2\r\nhi\r\n", "badArguments"],
    [route, "RMSG A a + 2\r\nhi\r\n", "badArguments"],
    [route, "RMSG A a -1\r\n", "badArguments"],
    [route, "RMSG A a 1234567890\r\n", "badArguments"],
    [route, "HMSG A a 3 2\r\nhi\r\n", "badHeaders"],
    [route, "RMSG A a 1048577\r\n", "payloadTooLarge"],
    [route, "RMSG A a 1\r\nhi\r\n", "unknownOperation"],
    [route, `RS+ A ${"x".repeat(5000)}`, "controlLineTooLong"],
    [gateway, "LMSG A a 0 2\r\nhi\r\n", "unknownOperation"],
    [leaf, "RMSG a 2\r\nhi\r\n", "unknownOperation"],
    [route, "RS+ A\r\n", "badArguments"],
    [route, "RS+ A a q x\r\n", "badArguments"],
    [route, "RS+ A a q 1 2\r\n", "badArguments"],
    [route, "RS- A a q 1\r\n", "badArguments"],
    [route, "LS+ lc A\r\n", "badArguments"],
    [leaf, "RS+ a\r\n", "unknownOperation"],
    [gateway, "LS+ lc A a\r\n", "unknownOperation"],
  ] as const)("link %i reports a protocol error for %j", (kind, line, error) => {
    expect(link(kind).send(line)).toEqual([`error ${error}`]);
    expect(client.received()).toBe("");
  });
});
