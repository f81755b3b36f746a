// Tests the credentials and TLS files with which a command logs in.

import { expect, test } from "bun:test";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { createUser } from "@nats-io/nkeys";
import { BunHost } from "../../src/host/bun-host.ts";
import { createServer } from "../../src/index.ts";
import { authority, client } from "../contract/host/certificates.ts";
import { certificateFiles } from "../support/certificate-files.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { commandResult } from "../support/run-command.ts";

const host: BunHost = new BunHost("midge");
const loggedIn = "error: stream S: stream not found\nexit 1";

async function list(flags: readonly string[], variables = {}): Promise<string> {
  const args = ["dead-letters", "list", "S", ...flags];
  const { text, code } = await commandResult(host, args, { variables });
  return `${text}exit ${code}`;
}

function writeFiles(directory: string, files: Record<string, string | Uint8Array>): void {
  for (const [name, content] of Object.entries(files)) {
    writeFileSync(`${directory}/${name}`, content);
  }
}

test("a command names a wrong TLS file and the cause", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const locked = { format: "pem", cipher: "aes-256-cbc", passphrase: "phrase" } as const;
  writeFiles(path, {
    ...certificateFiles,
    "ca.cer": new X509Certificate(authority).raw,
    "client.cer": new X509Certificate(client.certificate).raw,
    "locked.key": createPrivateKey(client.key).export({ ...locked, type: "pkcs8" }),
    "legacy.key": createPrivateKey(client.key).export({ ...locked, type: "sec1" }),
    "empty.pem": "",
  });
  await using server = await createServer({
    jetStream: true,
    config: `tls { cert_file: "${path}/server.pem", key_file: "${path}/server.key", ca_file: "${path}/ca.pem", verify: true }`,
  });
  const withFile = (flag: string, name: string): Promise<string> => {
    const files = { tlsca: "ca.pem", tlscert: "client.pem", tlskey: "client.key", [flag]: name };
    const flags = Object.entries(files).map(([one, file]) => `--${one}=${path}/${file}`);
    return list(["-s", server.url, ...flags]);
  };
  expect(await withFile("tlsca", "ca.pem")).toBe(loggedIn);
  for (const [flag, name, cause] of [
    ["tlsca", "ca.cer", "not in PEM format"],
    ["tlsca", "empty.pem", "it is empty"],
    ["tlsca", "client.key", "failed to parse root ca certificate"],
    ["tlscert", "client.cer", "not in PEM format"],
    ["tlscert", "empty.pem", "it is empty"],
    ["tlscert", "client.key", "failed to find any PEM data"],
    ["tlskey", "empty.pem", "it is empty"],
    ["tlskey", "locked.key", "the private key is encrypted"],
    ["tlskey", "legacy.key", "the private key is encrypted"],
    ["tlskey", "stranger.key", "private key does not match public key"],
  ] as const) {
    expect(await withFile(flag, name)).toMatch(
      new RegExp(`^error: cannot use the [\\w ]+ file ${path}/${name}: .*${cause}.*\nexit 1$`),
    );
  }
});

test("a context can embed its secrets, or refer to a file or a variable", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const key = createUser();
  const seed = new TextDecoder().decode(key.getSeed());
  await using server = await createServer({
    jetStream: true,
    config: `authorization {
      users: [{ user: "data:app", password: "secret " }, { nkey: ${key.getPublicKey()} }]
    }`,
  });
  writeFiles(path, {
    seed: `${seed}\n`,
    pair: `${seed}\n${key.getPublicKey()}\n`,
    password: "secret \r\n",
    user: "data:app\n",
  });
  const variables = { HOME: path, SEED: seed, PASSWORD: "secret ", URL: server.url };
  const using = (context: object): Promise<string> => {
    writeFiles(path, { "app.json": JSON.stringify({ url: server.url, ...context }) });
    return list(["--context", `${path}/app.json`], variables);
  };
  const embedded = (text: string): string => `data:;base64,${btoa(text)}`;
  const seeds = ["~/seed", "$HOME/pair", `FILE://${path}/seed`, "env://SEED", embedded(seed)];
  for (const field of ["creds", "nkey", "user_seed"]) {
    for (const reference of seeds) {
      expect(await using({ [field]: reference })).toBe(loggedIn);
    }
  }
  for (const password of ["file://~/password", "env://PASSWORD", embedded("secret \n")]) {
    expect(await using({ user: "data:app", password })).toBe(loggedIn);
  }
  expect(await list(["-s", server.url, "--creds", "env://SEED"], variables)).toBe(loggedIn);
  const referring = { url: "env://URL", user: "file://~/user", password: "env://PASSWORD" };
  expect(await using(referring)).toBe(loggedIn);

  expect(await using({ creds: "env://NONE" })).toContain("the variable NONE is not set");
  for (const creds of [`data:,${seed}`, `data:;base64,${seed}!`]) {
    const output = await using({ creds });
    expect(output).toContain("is not valid base64");
    expect(output).not.toContain(seed);
  }
});

test("a command does not read an nkey file that --creds overrides", async () => {
  using directory = temporaryDirectory();
  const key = createUser();
  await using server = await createServer({
    jetStream: true,
    config: `authorization { users: [{ nkey: ${key.getPublicKey()} }] }`,
  });
  writeFiles(directory.path, { seed: key.getSeed() });
  const flags = ["-s", server.url, "--creds", `${directory.path}/seed`];
  expect(await list(flags, { NATS_NKEY: `${directory.path}/missing` })).toBe(loggedIn);
});

test("a seed that is given instead of a path is not printed", async () => {
  const seed = new TextDecoder().decode(createUser().getSeed());
  const creds = `-----BEGIN USER NKEY SEED-----\n${seed}\n------END USER NKEY SEED------\n`;
  for (const variables of [{ NATS_NKEY: seed }, { NATS_CREDS: creds }]) {
    const output = await list(["--no-context"], variables);
    expect(output).toContain("contains a seed instead of the path of a file");
    expect(output).not.toContain(seed);
  }
});
