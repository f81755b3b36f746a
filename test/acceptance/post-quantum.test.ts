// Tests logins with ML-DSA nkeys against running servers.

import { expect, test } from "bun:test";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { startLeafnodePair, untilLinked } from "../support/leafnode-pair.ts";
import { MlDsaKeys } from "../support/ml-dsa-keys.ts";
import { ServerProcess } from "../support/server-process.ts";

const rejected = "-ERR 'Authorization Violation'";

/** Returns the server's first line after CONNECT and PING. */
async function login(
  { port }: ServerProcess,
  fields: object,
  signer: MlDsaKeys,
  context?: string,
): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  try {
    for await (const line of createInterface({ input: socket })) {
      if (!line.startsWith("INFO ")) {
        return line;
      }
      const { nonce } = JSON.parse(line.slice(5));
      if (socket.bytesWritten === 0) {
        const sig = await signer.signNonce(nonce, context);
        socket.write(`CONNECT ${JSON.stringify({ verbose: false, ...fields, sig })}\r\nPING\r\n`);
      }
    }
    return "";
  } finally {
    socket.destroy();
  }
}

test("an nkey user logs in only with its own signature for a client connection", async () => {
  const users = (["ML-DSA-44", "ML-DSA-65", "ML-DSA-87"] as const).map(
    (algorithm) => new MlDsaKeys("user", 1, algorithm),
  );
  const listed = users.map(({ key }) => `{ nkey: ${key} }`).join(",");
  await using server = await ServerProcess.start({
    config: `authorization { timeout: 60, users: [${listed}] }`,
  });
  for (const user of users) {
    const fields = { nkey: user.key };
    expect(await login(server, fields, user)).toBe("PONG");
    expect(await login(server, fields, new MlDsaKeys("user", 2))).toBe(rejected);
    expect(await login(server, fields, user, "NATS leaf auth nonce v1")).toBe(rejected);
    expect(await login(server, fields, user, "")).toBe(rejected);
    expect(await login(server, { nkey: user.id }, user)).toBe(rejected);
  }
});

test("a leaf node logs in with an ML-DSA seed", async () => {
  const user = new MlDsaKeys("user", 1, "ML-DSA-87");
  await using pair = await startLeafnodePair({
    hubLeafnodes: `authorization { nkey: ${user.key} }`,
    remote: `nkey: ${user.seed}`,
  });
  pair.atLeaf.subscribe("echo", { callback: (_, message) => void message.respond(message.data) });
  await untilLinked(pair.atHub, pair.atLeaf);
  expect((await pair.atHub.request("echo", "hi", { timeout: 30_000 })).string()).toBe("hi");
});
