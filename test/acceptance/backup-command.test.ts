// Runs `midge backup` against server processes: over TLS with a JWT, through a leaf node's domain,
// and with the buckets of the official client.

import { expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { authority, client, stranger } from "../contract/host/certificates.ts";
import { certificateFiles, serverFiles } from "../support/certificate-files.ts";
import { startJetStream } from "../support/jetstream-server.ts";
import { startLeafnodePair } from "../support/leafnode-pair.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { runProgram, ServerProcess } from "../support/server-process.ts";
import { TestOperator } from "../support/tokens.ts";

const limitMillis = 120_000;

/** Returns a function that runs one action in the server's directory, and expects no complaint. */
function commandAt(
  server: ServerProcess,
  ...flags: readonly string[]
): (words: string) => Promise<void> {
  return async (words) => {
    const [action = "", ...rest] = words.split(" ");
    const args = ["backup", action, "backups", ...rest, "-s", server.url, "--no-context", ...flags];
    expect(await runProgram(args, server.directory, limitMillis)).toMatchObject({
      code: 0,
      stderr: "",
    });
  };
}

/** The bucket is larger than one chunk, so the transfers need their acknowledgements. */
async function expectRecoveries(
  connection: NatsConnection,
  run: (words: string) => Promise<void>,
): Promise<void> {
  const buckets = new Kvm(jetstream(connection, { timeout: limitMillis }));
  const bucket = await buckets.create("b");
  for (let key = 0; key < 12; key++) {
    await bucket.put(
      `large${key}`,
      Buffer.concat(
        Array.from({ length: 8 }, () => crypto.getRandomValues(new Uint8Array(60_000))),
      ),
    );
  }
  await run("create");
  await bucket.put("key", "good");
  await run("create");
  await bucket.put("key", "bad");
  await run("rollback b --at 0s");
  expect(await bucket.get("key")).toMatchObject({ revision: 15 });
  await bucket.destroy();
  await run("restore");
  const entry = await (await buckets.open("b")).get("key");
  expect([entry?.string(), entry?.revision]).toEqual(["good", 13]);
  const { streams } = await jetstreamManager(connection, { timeout: limitMillis });
  await streams.add({ name: "S", subjects: ["s"] });
  await Promise.all(["1", "2", "3"].map((body) => jetstream(connection).publish("s", body)));
  await run("create --streams S");
  await streams.purge("S");
  await run("replay S");
  expect((await streams.info("S")).state).toMatchObject({ messages: 3, first_seq: 4 });
}

test(
  "it works over TLS with a JWT, and its files are private",
  async () => {
    const operator = new TestOperator();
    const account = operator.account("A");
    const token = account.token({
      limits: { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 },
    });
    const credentials = account.credentials();
    await using server = await ServerProcess.start({
      config: `${operator.config({ [account.id]: token })}jetstream { store_dir: js }\ntls { ${serverFiles} }`,
      files: { ...certificateFiles, "user.creds": new TextDecoder().decode(credentials) },
    });
    const authenticator = credsAuthenticator(credentials);
    await using connection = await connect({
      servers: server.url,
      authenticator,
      tls: { ca: authority },
    });
    await expectRecoveries(connection, commandAt(server, "--creds=user.creds", "--tlsca=ca.pem"));
    const root = join(server.directory, "backups");
    const paths = [".", ...readdirSync(root, { recursive: true, encoding: "utf8" })];
    const shared = paths.filter((path) => (statSync(join(root, path)).mode & 0o077) !== 0);
    expect(process.platform === "win32" ? [] : shared).toEqual([]);
  },
  limitMillis,
);

test(
  "it reads PEM files that were joined despite byte order marks",
  async () => {
    const joined = (...parts: readonly string[]): string =>
      parts.map((part) => `\uFEFF${part.trimEnd()}`).join("");
    await using server = await ServerProcess.start({
      config: `jetstream { store_dir: js }\ntls { ${serverFiles}, verify: true }`,
      files: {
        ...certificateFiles,
        "both.pem": joined(client.certificate, client.key),
        "cas.pem": joined(stranger.certificate, authority),
      },
    });
    await commandAt(server, "--tlscert=both.pem", "--tlskey=both.pem", "--tlsca=cas.pem")("create");
  },
  limitMillis,
);

test(
  "it reaches the domain of a leaf node from the hub",
  async () => {
    await using pair = await startLeafnodePair({
      hubConfig: "jetstream { store_dir: js, domain: hub }",
      leafConfig: "jetstream { store_dir: js, domain: edge }",
    });
    await expectRecoveries(pair.atLeaf, commandAt(pair.hub, "--js-domain=edge"));
  },
  limitMillis,
);

test(
  "the chunks from a leaf node fit the smaller max_payload of the hub",
  async () => {
    await using pair = await startLeafnodePair({
      hubConfig: "max_payload: 64KB",
      leafConfig: "jetstream { store_dir: js, domain: edge }",
    });
    const bucket = await new Kvm(pair.atLeaf).create("b");
    for (let key = 0; key < 4; key++) {
      await bucket.put(`${key}`, crypto.getRandomValues(new Uint8Array(50_000)));
    }
    await commandAt(pair.hub, "--js-domain=edge")("create");
  },
  limitMillis,
);

test(
  "the copy of an object store is an object store",
  async () => {
    await using running = await startJetStream();
    const stores = new Objm(running.connection);
    const data = new TextEncoder().encode("content".repeat(50_000));
    const store = await stores.create("files");
    await store.putBlob({ name: "report" }, data);
    const run = commandAt(running.server);
    await run("create");
    await store.delete("report");
    await run("restore OBJ_files --as OBJ_old");
    expect(await (await stores.open("old")).getBlob("report")).toEqual(data);
  },
  limitMillis,
);

test("a manifest that cannot be decompressed is reported as damaged", async () => {
  using directory = temporaryDirectory();
  const content = "not zstd";
  const file = `points/00000001-1-${createHash("sha256").update(content).digest("hex")}.point`;
  mkdirSync(join(directory.path, "points"));
  mkdirSync(join(directory.path, "packs"));
  writeFileSync(join(directory.path, file), content);
  const { code, stdout, stderr } = await runProgram(["backup", "verify", "."], directory.path);
  expect(stdout + stderr).toContain(`${file} is damaged (it cannot be decompressed)`);
  expect(code).toBe(1);
});
