// What a leaf node sends to a hub, and accepts from it, before the TLS handshake; and what link
// ports log of bad input.

import { describe, expect, mock, spyOn, test } from "bun:test";
import { accepted } from "../../../../src/base/result.ts";
import { emptyLinkInfo, linkInfoLine } from "../../../../src/protocol/server-info.ts";
import { ConfiguredServers, ip } from "../../../simulation/cluster/configured-servers.ts";
import { PlayedPeer } from "../route/played-peer.ts";
import { LeafnodeRig, remoteAt } from "./leafnode-rig.ts";

const hubHost = "10.0.0.9";
const info = new TextDecoder().decode(
  linkInfoLine({ ...emptyLinkInfo, serverId: "H", clientId: 5, leafnodeUrls: ["10.0.0.9:7422"] }),
);

/** A leaf node whose handshake starts and never completes. */
async function dialling() {
  const url = { scheme: "tls", host: hubHost, port: 7422, user: "plant", password: "s3cret" };
  const rig = new LeafnodeRig({ remotes: [remoteAt(hubHost, { urls: [url] })] });
  const secure = spyOn(rig.host.tls, "secure").mockReturnValue({ [Symbol.dispose]() {} });
  const hub = await rig.dialled(rig.hub());
  return { rig, hub, secure, [Symbol.dispose]: () => secure.mockRestore() };
}

describe("a remote with a tls:// URL", () => {
  test("starts TLS even if the hub does not ask for it, and sends no CONNECT before", async () => {
    using leaf = await dialling();
    leaf.hub.send(info);
    await leaf.rig.run();
    expect(leaf.secure).toHaveBeenCalledTimes(1);
    expect(leaf.hub.heard()).toEqual([]);
    expect(leaf.hub.isClosed).toBeFalse();
  });

  test.each([
    ["a second INFO and a message", `${info}LMSG orders 5\r\nplain\r\n`],
    ["the beginning of a line", "LMSG orders "],
  ])("closes the link if plaintext follows the first INFO: %s", async (_, plaintext) => {
    using leaf = await dialling();
    const received: unknown[] = [];
    leaf.rig.client().subscribe("orders", (message) => received.push(message));
    await leaf.rig.run(50);
    leaf.hub.send(info + plaintext);
    await leaf.rig.run();
    expect(leaf.hub.heard()).toEqual([]);
    expect(leaf.hub.isClosed).toBeTrue();
    expect(received).toEqual([]);
  });
});

test.each([
  'CONNECT{"user":"a","pass":"s3cret"}',
  'CONNECT {"user":"a","pass":s3cret}',
  'CONECT {"user":"a","pass":"s3cret"}',
])("the log of a link port does not show the password in %s", async (line) => {
  const rig = new LeafnodeRig();
  const errors = spyOn(rig.host.log, "error");
  const peer = await rig.dial(null);
  peer.send(`${line}\r\n`);
  await rig.run();
  expect(peer.isClosed).toBeTrue();
  expect(errors).toHaveBeenCalled();
  expect(errors.mock.calls.join()).not.toContain("s3cret");
});

describe("a reload that turns handshake_first on", () => {
  const config = (isFirst: boolean): string =>
    `leafnodes { remotes: [{ url: "tls://plant:s3cret@${ip(0)}:7422", tls { handshake_first: ${isFirst} } }] }`;

  test.each([
    ["between two attempts", 0],
    ["during an attempt", 40],
  ])("%s starts TLS before CONNECT", async (_, delayMillis) => {
    const servers = new ConfiguredServers();
    servers.delay(2, delayMillis);
    const secure = mock(() => new DisposableStack());
    const hub = new PlayedPeer("hub", { clientId: 5, infoOnConnect: true, cluster: "" });
    const { network } = servers.simulation.machine(ip(0)).begin();
    servers.start(1, config(false), (host) => {
      Object.assign(host, {
        tls: {
          ...host.tls,
          secure,
          examine: () => accepted({ certificate: null, damagedAuthorityLines: [] }),
        },
      });
    });
    await servers.run(10);
    servers.reload(1, config(true));
    network.listen({ host: ip(0), port: 7422 }, (socket) => hub.opened(socket));
    await servers.millisUntil(() => hub.connections > 0);
    await servers.run(100);
    expect(secure).toHaveBeenCalledTimes(delayMillis === 0 ? 1 : 0);
    hub.send(info);
    await servers.run(200);
    expect(secure).toHaveBeenCalledTimes(1);
    expect(hub.heard()).toEqual([]);
  });
});
