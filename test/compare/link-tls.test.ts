// Tests TLS on server-to-server links with Midge and nats-server on either side.

import { describe, expect, test } from "bun:test";
import { connect } from "@nats-io/transport-node";
import { leafnodePortOf, startLeafnodePair } from "../support/leafnode-pair.ts";
import { memberTls, meshFiles, otherTls } from "../support/mesh-certificates.ts";
import { type Member, ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const midge = serverCommand();
const pairs = [
  ["midge, dialled by nats-server", midge, referenceCommand],
  ["nats-server, dialled by midge", referenceCommand, midge],
  ["midge, dialled by midge", midge, midge],
] as const;

function member(command: readonly string[], tls: string, more = ""): Member {
  return { command, files: meshFiles, cluster: `tls { ${tls} }\n${more}` };
}

describe.skipIf(!hasReference)(`encrypted routes${skipNote}`, () => {
  for (const [name, first, second] of pairs) {
    test(`${name}: messages pass`, async () => {
      await using mesh = await ServerMesh.start([
        member(first, memberTls, "compression: s2_fast"),
        member(second, memberTls),
      ]);
      const [a, b] = await Promise.all(
        mesh.servers.map(({ port }) => connect({ port, ignoreClusterUpdates: true })),
      );
      b?.subscribe("ask", { callback: (_error, message) => void message.respond("yes") });
      await b?.flush();
      await mesh.hear(1, "ask");
      expect((await a?.request("ask", "", { timeout: 5000 }))?.string()).toBe("yes");
      await Promise.all([a?.close(), b?.close()]);
    });

    test(`${name}: any certificate is accepted if verification is turned off`, async () => {
      await using mesh = await ServerMesh.start([
        member(first, otherTls),
        member(second, `${memberTls}, insecure: true`),
      ]);
      expect(mesh.at(1).log()).toContain("will not be verified. DO NOT USE IN PRODUCTION!");
    });

    test.each([
      ["a certificate for another name", otherTls, memberTls],
      ["a key that is not pinned", memberTls, `${memberTls}, pinned_certs: ["${"0".repeat(64)}"]`],
    ])(`${name}: %s is refused`, async (_, shown, wanted) => {
      await using mesh = await ServerMesh.start([member(first, shown)]);
      const { clusterPort } = mesh.at(0);
      const routes = `routes: ["nats://127.0.0.1:${clusterPort}"]`;
      await using dialling = await ServerProcess.start({
        command: second,
        files: meshFiles,
        config: `cluster { name: mesh, listen: "127.0.0.1:-1", ${routes}, tls { ${wanted} } }`,
      });
      await waitUntil("a refusal", () => dialling.log().includes("TLS route handshake error: "));
    });
  }
});

/** The TLS settings of the hub, and of the leaf node that dials it. */
const leafnodeTls = [
  ["after INFO", memberTls, `${memberTls}`],
  ["before INFO", `${memberTls}, handshake_first: true`, `${memberTls}, handshake_first: true`],
  ["before INFO, or after it", `${memberTls}, handshake_first: auto`, memberTls],
  ["with certificates on both sides", `${memberTls}, verify: true`, memberTls],
  ["with the authority alone", memberTls, 'ca_file: "mesh-ca.pem"'],
  ["with anybody", otherTls, "insecure: true"],
] as const;

describe.skipIf(!hasReference)(`encrypted leaf nodes${skipNote}`, () => {
  for (const [name, hubCommand, leafCommand] of pairs) {
    test.each(leafnodeTls)(`${name}: %s`, async (_, hub, leaf) => {
      await using pair = await startLeafnodePair({
        hubCommand,
        leafCommand,
        files: meshFiles,
        hubLeafnodes: `tls { ${hub} }`,
        remote: `tls { ${leaf} }`,
      });
      expect(pair.leaf.log()).not.toContain("handshake error");
    });

    test(`${name}: a hub with a certificate for another name is refused`, async () => {
      const files = meshFiles;
      await using hub = await ServerProcess.start({
        command: hubCommand,
        files,
        config: `leafnodes { listen: "127.0.0.1:-1", tls { ${otherTls} } }`,
      });
      const url = `nats-leaf://127.0.0.1:${await leafnodePortOf(hub)}`;
      await using leaf = await ServerProcess.start({
        command: leafCommand,
        files,
        config: `leafnodes { remotes: [{ url: "${url}", tls { ${memberTls} } }] }`,
      });
      await waitUntil("a refusal", () => leaf.log().includes("TLS leafnode handshake error: "));
    });
  }
});

function gatewayConfig(name: string, tls: string, hub?: number): string {
  const url = `nats://127.0.0.1:${hub}`;
  const gateways = hub === undefined ? "" : `gateways: [{ name: east, url: "${url}" }]`;
  return `gateway { name: ${name}, listen: "127.0.0.1:-1", tls { ${tls} }, ${gateways} }`;
}

describe.skipIf(!hasReference)(`encrypted gateways${skipNote}`, () => {
  test.each(pairs)("%s: certificate requirements can be reloaded", async (_, east, west) => {
    const files = meshFiles;
    await using first = await ServerProcess.start({
      command: east,
      files,
      config: gatewayConfig("east", otherTls),
    });
    const port = Number(/Listening for gateways connections on \S*:(\d+)/.exec(first.log())?.[1]);
    await using second = await ServerProcess.start({
      command: west,
      files,
      config: gatewayConfig("west", memberTls, port),
    });
    await waitUntil("a refusal", () => second.log().includes("TLS gateway handshake error: "));
    const path = `${second.directory}/server.conf`;
    const text = await Bun.file(path).text();
    await Bun.write(path, text.replace("tls {", "tls { insecure: true,"));
    second.signal("SIGHUP");
    const registered = /Outbound gateway connection to "east" .* registered/;
    await waitUntil("the gateway", () => registered.test(second.log()), 15_000);
  });
});
