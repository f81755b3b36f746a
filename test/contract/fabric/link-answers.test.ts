// Tests responses over a leaf node link. The receiver of a request may respond despite its
// permission lists, within the count and time limits of `allow_responses`.

import { beforeEach, expect, test } from "bun:test";
import { type LinkKind, linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { type Client, Stage } from "./fabric-stage.ts";

const { leaf, hub } = linkKind;
const responses = { max: 2, millis: 1000 };
const answer = "LMSG in.1 1\r\nx\r\n";
const denied = ["publishDenied subject=in.1"];

describeFabrics("responses over links", ({ create }) => {
  let here: Stage;
  let client: Client;

  beforeEach(() => {
    here = new Stage(create(1));
    client = here.client();
    client.send("SUB in.* 1\r\n");
  });

  function link(kind: LinkKind, permissions: Parameters<Stage["permissions"]>[0]): Client {
    const opened = here.client({ echo: false, noResponders: false });
    const options = { kind, cluster: "", namesAccount: false, takesOrigin: false };
    here.fabric.links.open(opened.slot, options);
    opened.set({ permissions: here.permissions({ responses, ...permissions }) });
    return opened;
  }

  const received = (): number => client.received().split("MSG in.1").length - 1;

  test("a leaf node that received a request may respond a limited number of times", () => {
    const below = link(leaf, { publishAllow: ["open"] });
    expect(below.send(`LS+ service\r\n${answer}`)).toEqual(denied);
    client.send("PUB service in.1 0\r\n\r\n");
    expect(below.send(answer + answer)).toEqual([]);
    expect(below.send(answer + answer)).toEqual([...denied, ...denied]);
    expect(received()).toBe(2);
  });

  test("a leaf node may respond only for a limited time", () => {
    const below = link(leaf, { publishDeny: ["in.*"] });
    below.send("LS+ service\r\n");
    client.send("PUB service in.1 0\r\n\r\n");
    here.now += 1000;
    expect(below.send(answer)).toEqual([]);
    here.now += 1;
    expect(below.send(answer)).toEqual(denied);
  });

  test("a subject wrapped for gateways is checked in its unwrapped form", () => {
    const below = link(leaf, { publishAllow: ["open"] });
    const wrapped = (subject: string): string => `LMSG _GR_.cluste.server.${subject} 1\r\nx\r\n`;
    expect(below.send(wrapped("no") + wrapped("_GR_.cluste.server.no") + wrapped("open"))).toEqual([
      "publishDenied subject=_GR_.cluste.server.no",
      "publishDenied subject=_GR_.cluste.server._GR_.cluste.server.no",
    ]);
    below.send("LS+ service\r\n");
    here.publish("service", "", { reply: "_GR_.cluste.server.in.1" });
    expect(below.send(wrapped("in.1"))).toEqual([]);
  });

  test("a leaf node may acknowledge only the messages that it was sent", () => {
    const below = link(leaf, { publishAllow: ["open"] });
    const ack = "$JS.ACK.S.C.1.1.1.1.0";
    const line = `LMSG ${ack} 0\r\n\r\n`;
    expect(below.send(`LS+ pushed\r\n${line}`)).toEqual([`publishDenied subject=${ack}`]);
    here.publish("pushed", "", { reply: ack });
    expect(below.send(line)).toEqual([]);
  });

  test("a leaf node is sent the interest in reply subjects", () => {
    const below = link(leaf, { publishAllow: ["open"] });
    here.fabric.links.startAdvertising(below.slot);
    while (
      here.fabric.takeInterestChange() !== null ||
      here.fabric.links.advertiseMore(below.slot)
    ) {
      // The loop condition does the work.
    }
    expect(below.received()).toBe("LS+ in.*\r\n");
  });

  test("a hub is sent the responses to its own requests", () => {
    const above = link(hub, { subscribeAllow: ["open"] });
    above.send("LS+ open\r\n");
    here.fabric.links.subscribe({
      link: above.slot,
      account: here.account,
      subject: "in.1",
      queue: "",
      weight: 1,
      cluster: "",
    });
    client.send("SUB service 2\r\nPUB in.1 1\r\nx\r\n");
    expect(above.received()).toBe("");
    above.send("LMSG service in.1 0\r\n\r\n");
    client.send("PUB in.1 1\r\nx\r\nPUB in.1 1\r\ny\r\nPUB in.1 1\r\nz\r\n");
    expect(above.received()).toBe("LMSG in.1 1\r\nx\r\nLMSG in.1 1\r\ny\r\n");
    above.send("LMSG service in.1 0\r\n\r\n");
    here.now += 1001;
    client.send("PUB in.1 1\r\nx\r\n");
    expect(above.received()).toBe("");
    above.set({ permissions: here.permissions({ responses, subscribeDeny: ["in.1"] }) });
    above.send("LMSG service in.1 0\r\n\r\n");
    client.send("PUB in.1 1\r\nx\r\n");
    expect(above.received()).toBe("");
  });
});
