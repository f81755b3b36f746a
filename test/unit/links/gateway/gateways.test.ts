// Tests gateways against fake servers of other clusters: which are accepted, which are dialled, and
// which messages cross.

import { describe, expect, test } from "bun:test";
import {
  defaultGatewayOptions,
  type GatewayOptions,
} from "../../../../src/config/options/gateway-options.ts";
import type { LinkInfo } from "../../../../src/protocol/server-info.ts";
import { PlayedPeer } from "../route/played-peer.ts";
import { peerUrl, RouteRig } from "../route/route-rig.ts";

const port = 7222;
const listen = { host: "10.0.0.1", port };
const far = { name: "far", urls: [{ ...peerUrl, port }], tls: null };

function rigWith(gateway: Partial<GatewayOptions> = {}): RouteRig {
  return new RouteRig({}, { gateway: { ...defaultGatewayOptions, name: "c", listen, ...gateway } });
}

function peerOf(gateway: string, said: Partial<LinkInfo> = {}): PlayedPeer {
  return new PlayedPeer(`${gateway}1`, { cluster: "", gateway, ...said });
}

/** Connects as a server of that cluster. */
async function join(
  rig: RouteRig,
  gateway: string,
  said: Partial<LinkInfo> = {},
): Promise<PlayedPeer> {
  const peer = await rig.dial(peerOf(gateway, said), port);
  peer.introduce({ gateway });
  await rig.run();
  return peer;
}

const isNews = (line: string): boolean => !line.includes("$SYS") && line !== "INFO";

describe("an inbound gateway connection", () => {
  test("receives the local interest and can send messages", async () => {
    const rig = rigWith();
    const heard: string[] = [];
    rig.client("one").subscribe("a", ({ body }) => heard.push(body));
    await rig.run();
    const peer = await join(rig, "far");
    expect(peer.heard().filter(isNews).sort()).toEqual(["RS+ $G _INBOX.one.*", "RS+ $G a"]);
    peer.send("RMSG $G a 2\r\nhi\r\nRMSG unknown a 2\r\nno\r\n");
    await rig.run();
    expect(heard).toEqual(["hi"]);
  });

  const refusals: readonly (readonly [string, string, (peer: PlayedPeer) => void])[] = [
    [
      "a client",
      "attempted to connect to gateway port",
      (peer): void => peer.send('CONNECT {"lang":"go"}\r\n'),
    ],
    [
      "a strange cluster",
      'Connection to gateway "c" rejected',
      (peer): void => peer.introduce({ gateway: "strange\r\nPING" }),
    ],
    [
      "INFO of a strange cluster",
      'Connection to gateway "c" rejected',
      (peer): void => {
        peer.introduce({ gateway: "far" }, { gateway: "strange" });
      },
    ],
    ["INFO before CONNECT", "Authorization Violation", (peer): void => peer.tell()],
    ["no line at all", "Authentication Timeout", (): void => undefined],
    [
      "an operation of clients",
      "Unknown Protocol Operation",
      (peer): void => peer.send("SUB a 1\r\n"),
    ],
  ];
  test.each(refusals)("%s is refused", async (_what, text, say) => {
    const rig = rigWith({ gateways: [far], rejectsUnknown: true });
    const peer = await rig.dial(peerOf("far"), port);
    say(peer);
    await rig.run(3000);
    expect(peer.heard()).toEqual(["INFO", `-ERR '${text}'`]);
    expect(peer.isClosed).toBe(true);
  });

  test("is closed if it sends interest updates", async () => {
    const rig = rigWith();
    const peer = await join(rig, "far");
    peer.send("RS+ $G a\r\n");
    await rig.run();
    expect(peer.isClosed).toBe(true);
    expect(rig.complaints.join()).toContain("Received RS+ from gateway on inbound connection");
  });

  test("needs the password", async () => {
    const rig = rigWith({ login: { user: "u", password: "p" } });
    const peer = await rig.dial(peerOf("far"), port);
    peer.introduce({ gateway: "far", user: "u", password: "q" });
    await rig.run();
    expect(peer.heard().at(-1)).toBe("-ERR 'Authorization Violation'");
  });

  test("is closed if its server name is a duplicate", async () => {
    const rig = rigWith();
    const named = await join(rig, "far", { serverName: "own" });
    expect([named.isClosed, rig.complaints.at(-1)]).toEqual([
      true,
      expect.stringContaining('Remote server has a duplicate name: "own"'),
    ]);
  });
});

describe("an outbound gateway connection", () => {
  async function dialled(said: Partial<LinkInfo> = {}): Promise<[RouteRig, PlayedPeer]> {
    const rig = rigWith({ gateways: [far] });
    const peer = peerOf("far", said);
    rig.listen(peer, port);
    await rig.run(1100);
    peer.tell();
    await rig.run();
    return [rig, peer];
  }

  test("sends CONNECT after the remote's INFO, and forwards messages that have remote interest", async () => {
    const [rig, peer] = await dialled();
    expect(peer.heard()).toEqual(["CONNECT", "INFO"]);
    peer.send("A- $G\r\nA+ $G\r\nRS- $G a\r\nRS+ $G a\r\nRS+ $G w q 1\r\n");
    await rig.run();
    const client = rig.client("one");
    await rig.run();
    client.publish("a", "x");
    client.publish("b", "y");
    client.publish("w", "z");
    await rig.run();
    expect(peer.heard().filter(isNews)).toEqual(["RMSG $G a 1", "x", "RMSG $G w | q 1", "z"]);
  });

  test("sends only pings while a million subjects without remote interest are published", async () => {
    const [rig, peer] = await dialled();
    peer.send("RS+ $G wanted.*\r\nRS+ $G news q 1\r\n");
    const client = rig.client("one");
    await rig.run();
    peer.heard();
    for (let chunk = 0; chunk < 100; chunk += 1) {
      const subjects = Array.from({ length: 10_000 }, (_, count) => `nobody.${chunk}.${count}`);
      // All in one write.
      client.publish(subjects.join(" 1\r\nx\r\nPUB "), "x");
      await rig.run();
    }
    client.publish("wanted.x", "x");
    await rig.run();
    const all = peer.heard().filter(isNews);
    expect(all.filter((line) => line !== "PING")).toEqual(["RMSG $G wanted.x 1", "x"]);
  });

  test("detects that it reached a different cluster than intended", async () => {
    const [rig, peer] = await dialled({ gateway: "other" });
    const text = 'Connection from "c" rejected, wanted to connect to "far", this is "other"';
    expect(peer.heard()).toEqual([`-ERR '${text}'`]);
    await rig.run(1500);
    expect(peer.connections).toBe(2);
  });

  test("detects that the remote is not a gateway", async () => {
    const [, peer] = await dialled({ gateway: "" });
    const text = 'Attempt to connect to gateway "far" using wrong port';
    expect(peer.heard()).toEqual([`-ERR '${text}'`]);
  });

  test("discovers unconfigured clusters through gossip, as inbound connections do", async () => {
    const [rig, peer] = await dialled();
    const third = peerOf("third");
    rig.listen(third, 7333);
    peer.tell({
      gateway: "third",
      gatewayUrls: ["10.0.0.9:7333", "no address", ":0"],
      gatewayCommand: 1,
    });
    await rig.run(50);
    expect(third.connections).toBe(1);
    const fourth = peerOf("fourth", { gatewayUrls: ["10.0.0.9:7444"] });
    rig.listen(fourth, 7444);
    await join(rig, "fourth", { gatewayUrls: ["10.0.0.9:7444"] });
    await rig.run(50);
    expect(fourth.connections).toBe(1);
  });
});
