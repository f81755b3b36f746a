// Runs a deployment in which every name contains given words: a JetStream cluster of three servers,
// a second cluster with an auth callout, and a leaf node.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createAccount, type KeyPair } from "@nats-io/nkeys";
import { type ConnectionOptions, connect } from "@nats-io/transport-node";
import { freePorts } from "../held-ports.ts";
import { MockS3 } from "../mock-s3.ts";
import { TestIssuer } from "../oidc-issuer.ts";
import { ServerProcess } from "../server-process.ts";
import { Probe } from "./probe.ts";
import type { Words } from "./words.ts";

export const hubs: readonly number[] = [0, 1, 2];
export const far = 3;
export const leaf = 4;

type Listener = "client" | "route" | "gateway" | "leafnode" | "mqtt" | "http" | "websocket";

export class Deployment implements AsyncDisposable {
  readonly words: Words;
  readonly command: readonly string[];
  /** False leaves out the features that nats-server lacks. */
  readonly hasExtensions: boolean;
  readonly directory: string = mkdtempSync(join(tmpdir(), "midge-test-"));
  readonly cleanup: AsyncDisposableStack = new AsyncDisposableStack();
  readonly issuer: TestIssuer = this.cleanup.use(TestIssuer.serve());
  readonly calloutIssuer: KeyPair = createAccount();
  readonly servers: ServerProcess[] = [];
  readonly bucket: MockS3 = this.cleanup.use(new MockS3());
  readonly #free: number[] = freePorts(32);
  readonly #ports: Map<string, number> = new Map();

  constructor(words: Words, command: readonly string[], hasExtensions: boolean) {
    this.words = words;
    this.command = command;
    this.hasExtensions = hasExtensions;
  }

  port(at: number, listener: Listener): number {
    return this.#ports.getOrInsertComputed(`${at} ${listener}`, () => this.#free.pop() ?? 0);
  }

  /** The URL of a listener with the login of the user `a`. */
  url(at: number, listener: Listener = "client"): string {
    const user = encodeURIComponent(`a${this.words.name}`);
    return `nats://${user}:${user}@127.0.0.1:${this.port(at, listener)}`;
  }

  async start(
    at: number,
    command: readonly string[] = this.command,
    config: string = this.#configOf(at),
  ): Promise<void> {
    await this.servers[at]?.[Symbol.asyncDispose]();
    const port = this.port(at, "client");
    this.servers[at] = await ServerProcess.start({
      config,
      command,
      port,
      monitoring: true,
      limitMillis: 60_000,
    });
  }

  /** `login` is the letter of a configured user, or else the client's options. */
  async client(at: number, login: string | Partial<ConnectionOptions> = "a"): Promise<Probe> {
    const { name, word } = this.words;
    const connection = await connect({
      port: this.port(at, "client"),
      name: word,
      inboxPrefix: `_INBOX.${word}`,
      reconnect: false,
      ...(typeof login === "string" ? { user: login + name, pass: login + name } : login),
    });
    this.cleanup.defer(() => connection.close());
    return new Probe(connection);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.servers.filter(Boolean)) {
      server.signal("SIGKILL");
      await server[Symbol.asyncDispose]();
    }
    await this.cleanup.disposeAsync();
    rmSync(this.directory, { recursive: true, force: true });
  }

  clusterBlock(name: string, at: number, members: readonly number[]): string {
    const routes = members.map((one) => `"nats://127.0.0.1:${this.port(one, "route")}"`);
    return `cluster { name: "${name}", ${this.#listen(at, "route")}, routes: [${routes}] }`;
  }

  #listen(at: number, listener: Listener): string {
    return `listen: "127.0.0.1:${this.port(at, listener)}"`;
  }

  #configOf(at: number): string {
    const { name, word } = this.words;
    const own = `server_name: "${name}${at}"\n`;
    if (at === leaf) {
      return `${own}leafnodes { reconnect: 1, remotes: [{
        urls: ${JSON.stringify(hubs.map((one) => this.url(one, "leafnode")))}
        deny_exports: "open.${word}.up", deny_imports: "open.${word}.down" }] }`;
    }
    if (at === far) {
      const urls = hubs.map((one) => `"nats://127.0.0.1:${this.port(one, "gateway")}"`);
      return `${own}${accountsOf(this.words)}
        gateway { name: "far${name}", ${this.#listen(at, "gateway")}, gateways: [{ name: "hub${name}", urls: [${urls}] }] }
        authorization { timeout: 20, auth_callout {
          issuer: ${this.calloutIssuer.getPublicKey()}, account: "C${name}", auth_users: ["a${name}", "b${name}", "c${name}"] } }`;
    }
    return own + accountsOf(this.words) + this.#hubConfig(at);
  }

  #hubConfig(at: number): string {
    const { name, domain, word } = this.words;
    const tier = `tiered_storage { url: "s3://bucket/midge", endpoint: "${this.bucket.endpoint}"
      region: us-east-1, access_key_id: test-id, secret_access_key: test-secret, max_upload_delay: "1s" }`;
    const rule = `{ match: { groups: "${name}" }, account: "A${name}"
      permissions: { publish: { allow: "open.{{sub}}.>", deny: "open.${word}.no" }, subscribe: { deny: "open.{{sub}}.no" } } }`;
    const extensions = `http_gateway { ${this.#listen(at, "http")} }\noidc: [${this.issuer.entry(rule)}]`;
    return `
      server_tags: ["${name}"]
      authorization { timeout: 20 }
      jetstream { store_dir: ${JSON.stringify(join(this.directory, `${name}${at}`))}, domain: "${domain}", key: "${word}"
        ${this.hasExtensions ? tier : ""} }
      ${this.clusterBlock(`hub${name}`, at, hubs)}
      gateway { name: "hub${name}", ${this.#listen(at, "gateway")} }
      leafnodes { ${this.#listen(at, "leafnode")} }
      mqtt { ${this.#listen(at, "mqtt")} }
      websocket { ${this.#listen(at, "websocket")}, no_tls: true }
      ${this.hasExtensions ? extensions : ""}`;
  }
}

function accountsOf({ name, word }: Words): string {
  const user = (letter: string, more = ""): string =>
    `{ user: "${letter}${name}", password: "${letter}${name}" ${more} }`;
  const lists = `{ allow: "open.${word}.>", deny: "open.${word}.no" }`;
  return `
    system_account: "S${name}"
    accounts {
      "S${name}" { users: [${user("s")}] }
      "C${name}" { users: [${user("c")}] }
      "A${name}" {
        jetstream: enabled
        users: [${user("a")}, ${user("p", `, permissions: { publish: ${lists}, subscribe: ${lists} }`)}]
        exports: [{ stream: "out.${word}.>" }, { service: "ask.${word}.*" }]
        mappings {
          "fixed.${word}": [{ destination: "to.${word}", weight: 100%, cluster: "hub${name}" }]
          "split.*": "to.{{split(1,-)}}"
          "cut.*": "to.{{splitFromLeft(1,2)}}"
          "partition.*": "to.{{partition(1000,1)}}"
        }
      }
      "B${name}" {
        jetstream: enabled
        users: [${user("b")}]
        imports: [
          { stream: { account: "A${name}", subject: "out.${word}.>" }, prefix: "in${word}" }
          { service: { account: "A${name}", subject: "ask.${word}.*" }, to: "call.*.${word}" }
        ]
      }
    }`;
}
