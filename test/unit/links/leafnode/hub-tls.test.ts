// What a leaf node sends to a hub, and accepts from it, before the TLS handshake; and what link
// ports log of bad input.

import { describe, expect, spyOn, test } from "bun:test";
import { emptyLinkInfo, linkInfoLine } from "../../../../src/protocol/server-info.ts";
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
