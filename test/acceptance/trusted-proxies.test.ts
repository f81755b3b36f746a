// Tests clients that connect through a trusted proxy, which signs their connections as specified in
// ADR-55.

import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { leafnodePortOf } from "../support/leafnode-pair.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

type Pair = ReturnType<typeof createUser>;

const users =
  "authorization { users: [{ user: far, password: p, proxy_required: true }, { user: near, password: p }] }";
const encoder = new TextEncoder();

function signatureOf(proxy: Pair, nonce: string): string {
  return proxy.sign(encoder.encode(nonce)).toBase64({ alphabet: "base64url", omitPadding: true });
}

/** Connects as a proxy would: it reads the nonce and adds its signature to CONNECT. */
function come(server: ServerProcess, user: string, proxy: Pair | null): Promise<NatsConnection> {
  const authenticator = (nonce?: string): Record<string, string> => {
    const signed = proxy === null ? undefined : signatureOf(proxy, nonce ?? "");
    return { user, pass: "p", ...(signed === undefined ? {} : { proxy_sig: signed }) };
  };
  const auth = authenticator as never;
  return connect({ servers: server.url, reconnect: false, authenticator: auth, name: user });
}

async function listed(server: ServerProcess, query: string, key: string): Promise<unknown[]> {
  const page = await server.page(`/connz?${query}`);
  return (page["connections"] as Record<string, unknown>[]).map((connection) => connection[key]);
}

test("a user that requires a trusted proxy cannot connect any other way", async () => {
  const [proxy, stranger] = [createUser(), createUser()];
  const trusted = `proxies { trusted: [{ key: ${proxy.getPublicKey()} }] }`;
  await using server = await ServerProcess.start({
    config: `${trusted}\n${users}`,
    monitoring: true,
  });
  const far = await come(server, "far", proxy);
  const near = await come(server, "near", null);
  expect(await listed(server, "sort=cid", "proxy")).toEqual([
    { key: proxy.getPublicKey() },
    undefined,
  ]);
  expect((await server.page("/varz"))["proxies"]).toEqual({
    trusted: [{ key: proxy.getPublicKey() }],
  });
  const refused = /authorization violation/i;
  await expect(come(server, "far", null)).rejects.toThrow(refused);
  const reasons = (): Promise<unknown[]> => listed(server, "state=closed&sort=stop", "reason");
  await waitUntil("the first refusal", async () => (await reasons()).length === 1);
  await expect(come(server, "near", stranger)).rejects.toThrow(refused);
  await waitUntil("the second refusal", async () => (await reasons()).length === 2);
  expect((await reasons()).sort()).toEqual(["Proxy Not Trusted", "Proxy Required"]);

  const other = `proxies { trusted: [{ key: ${stranger.getPublicKey()} }] }`;
  writeFileSync(join(server.directory, "server.conf"), `${other}\n${users}`);
  server.signal("SIGHUP");
  await far.closed();
  await near.flush();
  expect(server.log()).toContain(`proxies trusted keys ["${proxy.getPublicKey()}"] were removed`);
  await (await come(server, "far", stranger)).close();
  await near.close();
});

/** Returns what a leaf node receives after its CONNECT. `look` is called before it disconnects. */
async function leafnodeHears(
  port: number,
  user: string,
  proxy: Pair | null,
  look = (): Promise<void> => Promise.resolve(),
): Promise<string> {
  const heard = Promise.withResolvers<string>();
  let text = "";
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: {
      data: (line, bytes) => {
        text += new TextDecoder().decode(bytes);
        const nonce = /"nonce":"([^"]+)"/.exec(text)?.[1];
        if (nonce !== undefined && text.endsWith("\r\n")) {
          text = "";
          const signed = proxy === null ? {} : { proxy_sig: signatureOf(proxy, nonce) };
          const fields = { version: "2.12.0", name: "leaf", headers: true, user, pass: "p" };
          line.write(`CONNECT ${JSON.stringify({ ...fields, ...signed })}\r\nPING\r\n`);
        }
        const word = /PONG|-ERR '[^']*'/.exec(text)?.[0];
        if (word !== undefined) {
          heard.resolve(word);
        }
      },
    },
  });
  const word = await heard.promise;
  await look();
  socket.end();
  return word;
}

test("a leaf node that requires a trusted proxy cannot connect any other way", async () => {
  const [proxy, stranger] = [createUser(), createUser()];
  const trusted = `proxies { trusted: [{ key: ${proxy.getPublicKey()} }] }`;
  const [listen, refused] = ['listen: "127.0.0.1:-1"', "-ERR 'Authorization Violation'"];
  for (const config of [`${users}\nleafnodes { ${listen} }`, `leafnodes { ${listen}, ${users} }`]) {
    await using server = await ServerProcess.start({
      config: `${trusted}\n${config}`,
      monitoring: true,
    });
    const port = await leafnodePortOf(server);
    const look = async (): Promise<void> => {
      const key = proxy.getPublicKey();
      expect(await server.page("/leafz")).toMatchObject({ leafs: [{ proxy: { key } }] });
    };
    expect(await leafnodeHears(port, "far", proxy, look)).toBe("PONG");
    expect(await leafnodeHears(port, "near", null)).toBe("PONG");
    expect(await leafnodeHears(port, "far", null)).toBe(refused);
    expect(await leafnodeHears(port, "near", stranger)).toBe(refused);
  }
});
