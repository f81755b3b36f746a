// The admission rules that apply between two real servers: pins on every kind of link and in both
// directions, and the limits and auth callout privacy of a link that the server dialled.

import { describe, expect, test } from "bun:test";
import { createPublicKey } from "node:crypto";
import { createAccount } from "@nats-io/nkeys";
import type { Connection } from "../../../src/broker/connection/connection.ts";
import { meshFiles } from "../../support/mesh-certificates.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { AdmissionServer, type Setup } from "./admission-server.ts";

const calloutSubject = "$SYS.REQ.USER.AUTH";
const limitMillis = 15_000;
const memberKey = createPublicKey(meshFiles["member.key"] ?? "").export({
  type: "spki",
  format: "der",
});
const memberPin = new Bun.CryptoHasher("sha256").update(memberKey).digest("hex");
const files =
  'cert_file: "STORE/member.pem", key_file: "STORE/member.key", ca_file: "STORE/mesh-ca.pem"';
const otherPin = "0".repeat(64);

function tls(pins: readonly string[], more = ""): string {
  return `tls { ${files}, timeout: 15, pinned_certs: ${JSON.stringify(pins)}\n${more} }`;
}

/** The links that have completed their handshake. */
function linksOf({ server }: AdmissionServer): readonly Connection[] {
  return [...server.broker.connections.links]
    .filter(({ session }) => "isRegistered" in session && session.isRegistered)
    .map(({ connection }) => connection);
}

function linked(...servers: readonly AdmissionServer[]): Promise<unknown> {
  return waitUntil("the link", () => servers.every((one) => linksOf(one).length > 0), limitMillis);
}

/**
 * The configuration of one end, with these pins. `peer` is the server that it dials, if it does.
 */
type End = (pins: readonly string[], peer: AdmissionServer | null) => Setup;

function leafnode(scheme: "tls" | "wss", more = ""): End {
  return (pins, hub) => {
    if (hub === null) {
      const settings = `${files}, verify: true, pinned_certs: ${JSON.stringify(pins)}\n${more}`;
      return { config: "", tls: { [scheme === "wss" ? "websocket" : "leafnode"]: settings } };
    }
    const port = scheme === "wss" ? hub.server.websocketPort : hub.server.leafnodes.port;
    const remote = `url: "${scheme}://127.0.0.1:${port}", first_info_timeout: "15s", ${tls(pins, more)}`;
    return { config: "", leafnodes: `remotes: [{ ${remote} }]` };
  };
}

const route: End = (pins, peer) => {
  const routes = peer && `routes: ["nats://127.0.0.1:${peer.server.cluster.port}"]`;
  return { config: `cluster { name: c, listen: "127.0.0.1:-1", ${tls(pins)}\n${routes ?? ""} }` };
};

const gateway: End = (pins, peer) => {
  const remotes =
    peer && `gateways: [{ name: a, url: "nats://127.0.0.1:${peer.server.gateways.port}" }]`;
  const block = `name: ${peer ? "b" : "a"}, listen: "127.0.0.1:-1", ${tls(pins)}\n${remotes ?? ""}`;
  return { config: `accounts { SYS {} }\nsystem_account: SYS\ngateway { ${block} }` };
};

describe.each([
  ["a route", route],
  ["a gateway", gateway],
  ["a leaf node link", leafnode("tls")],
  ["a leaf node link that starts with the handshake", leafnode("tls", "handshake_first: true")],
  ["a leaf node link over a websocket", leafnode("wss")],
])("%s", (_, end) => {
  test.each(["accepted", "dialled"])(
    "is closed when the server that %s it removes the pin",
    async (side) => {
      await using accepting = await AdmissionServer.start(end([memberPin, otherPin], null));
      await using dialling = await AdmissionServer.start(end([memberPin, otherPin], accepting));
      await linked(accepting, dialling);
      const [own, peer] = side === "accepted" ? [accepting, null] : [dialling, accepting];
      const links = linksOf(own);
      own.reload(end([memberPin], peer));
      expect(links.map(({ isClosed }) => isClosed)).not.toContain(true);
      own.reload(end([otherPin], peer));
      expect(links.map(({ isClosed }) => isClosed)).not.toContain(false);
    },
  );
});

test.each([
  ["a route", route],
  ["a gateway", gateway],
])("%s is closed when a reload requires a certificate that names a user", async (_, end) => {
  await using accepting = await AdmissionServer.start(end([memberPin], null));
  await using dialling = await AdmissionServer.start(end([memberPin], accepting));
  await linked(accepting, dialling);
  const accepted = linksOf(accepting).filter(({ cid }) => {
    const session = accepting.server.broker.connections.find(cid)?.session;
    return session !== undefined && "dialTarget" in session && session.dialTarget === null;
  });
  const { config } = end([memberPin], null);
  accepting.reload(config.replace("pinned_certs", "verify_and_map: true, pinned_certs"));
  expect(new Set(accepted.map(({ isClosed }) => isClosed))).toEqual(new Set([true]));
});

describe("the link to a hub", () => {
  function startLeafnode(
    hub: AdmissionServer,
    config: string,
    remote = "",
  ): Promise<AdmissionServer> {
    const url = `url: "nats://127.0.0.1:${hub.server.leafnodes.port}", first_info_timeout: "15s"`;
    return AdmissionServer.start({ config, leafnodes: `remotes: [{ ${url}\n${remote} }]` });
  }

  /** Subscribes to everything, and waits until the other server knows. */
  async function listen(
    at: AdmissionServer,
    other: AdmissionServer,
    account = "$G",
  ): Promise<string[]> {
    const seen: string[] = [];
    at.inside("$G").subscribe(">", { deliver: ({ subject }) => void seen.push(subject) });
    await waitUntil("the interest", () => other.inside(account).hasInterest("data"), limitMillis);
    return seen;
  }

  test("obeys the max_payload of the leaf node", async () => {
    await using hub = await AdmissionServer.start("");
    await using edge = await startLeafnode(hub, "max_payload: 2000");
    const seen = await listen(edge, hub);
    const [link] = linksOf(edge);
    hub.inside("$G").publish("data.small", "x".repeat(2000));
    hub.inside("$G").publish("data.large", "x".repeat(2001));
    await waitUntil("the end of the link", () => link?.isClosed, limitMillis);
    expect(seen.filter((subject) => subject.startsWith("data"))).toEqual(["data.small"]);
  });

  test.each([
    ["the global account", "$G", "", false],
    ["a dedicated account", "AUTH", "", true],
    ["a dedicated account, if the other server is the spoke", "AUTH", "hub: true", false],
  ])(
    "carries auth callout requests only to a service: %s",
    async (_, account, remote, isCarried) => {
      const user = "users: [{ user: auth, password: a }]";
      const callout = `auth_callout { issuer: ${createAccount().getPublicKey()}, auth_users: [auth], account: "${account}" }`;
      const config =
        account === "$G"
          ? `authorization { ${user}, ${callout} }`
          : `accounts { AUTH { ${user} } }\nauthorization { ${callout} }`;
      await using hub = await AdmissionServer.start("");
      await using edge = await startLeafnode(hub, config, `account: "${account}"\n${remote}`);
      const seen = await listen(hub, edge, account);
      edge.inside(account).publish(calloutSubject, "request");
      edge.inside(account).publish("data", "");
      await waitUntil("the message", () => seen.includes("data"), limitMillis);
      expect(seen.includes(calloutSubject)).toBe(isCarried);
    },
  );
});
