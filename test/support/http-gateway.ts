// Starts a server with an HTTP gateway, and calls it. Every response is checked against the OpenAPI
// description that it serves. With MIDGE_PROXY=nginx, the calls pass through nginx, configured as
// in the manual.

import { expect } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect as dial } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, type NatsConnection, type NodeConnectionOptions } from "@nats-io/transport-node";
import { Ajv2020 } from "ajv/dist/2020.js";
import { required } from "../../src/base/assert.ts";
import type { JsonObject } from "../../src/formats/json-fields.ts";
import { createServer, type EmbeddedServer } from "../../src/index.ts";
import { startNginx } from "./nginx.ts";

interface Described {
  readonly content?: Record<string, { schema?: { $ref: string } }>;
}

interface Description {
  readonly paths: Record<
    string,
    Record<string, { operationId: string; responses: Record<string, Described> }>
  >;
  readonly components: { readonly responses: { readonly Failure: Described } };
}

export interface Outcome {
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
  readonly text: string;
  readonly json: unknown;
}

export interface ServerEvent {
  readonly event: string;
  readonly id: string;
  readonly data: JsonObject;
}

export interface Events extends Disposable {
  readonly status: number;
  next(): Promise<ServerEvent>;
}

type HeaderValues = Record<string, string>;

/** A proxy's callers need credentials, so a server without authentication gets this user. */
const proxyUser = "authorization { users: [{ user: web, password: secret }] }, no_auth_user: web\n";
const ajv = new Ajv2020({ strict: false });
let description: Description | null = null;

export function basic(user: string, password = "secret"): HeaderValues {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}` };
}

function checkSchema(reference: string, value: unknown): void {
  const validate = required(ajv.getSchema(`api${reference}`), "the schema is described");
  expect(validate(value) ? [] : validate.errors).toEqual([]);
}

export class TestGateway implements AsyncDisposable {
  readonly server: EmbeddedServer;
  /** The IDs of the operations that have succeeded. */
  readonly succeeded: Set<string> = new Set();
  /** The gateway's URL, or that of its proxy. */
  url: string;
  #hasProxyUser = false;
  readonly #file: string;
  readonly #stack: AsyncDisposableStack;

  private constructor(server: EmbeddedServer, file: string, stack: AsyncDisposableStack) {
    this.server = server;
    this.url = `${server.httpGatewayUrl}`;
    this.#file = file;
    this.#stack = stack;
  }

  static async start(config = "", jetStream = true): Promise<TestGateway> {
    if (process.env["MIDGE_PROXY"] !== "nginx") {
      return TestGateway.startDirect(config, jetStream);
    }
    const isOpen = !/authorization|accounts|oidc|operator/.test(config);
    const gateway = await TestGateway.startDirect(isOpen ? proxyUser + config : config, jetStream);
    await gateway.#useRecipe(isOpen);
    return gateway;
  }

  static async startDirect(config = "", jetStream = true): Promise<TestGateway> {
    await using stack = new AsyncDisposableStack();
    const directory = mkdtempSync(join(tmpdir(), "midge-http-"));
    stack.defer(() => rmSync(directory, { recursive: true }));
    const configFile = join(directory, "midge.conf");
    writeFileSync(configFile, config);
    const server = stack.use(
      await createServer({ configFile, jetStream, httpGatewayPort: 0, httpPort: 0 }),
    );
    if (description === null) {
      description = (await (
        await fetch(`${server.httpGatewayUrl}/v1/openapi.json`)
      ).json()) as Description;
      ajv.addSchema({ components: description.components }, "api");
    }
    return new TestGateway(server, configFile, stack.move());
  }

  #useRecipe(hasProxyUser: boolean): Promise<void> {
    this.#hasProxyUser = hasProxyUser;
    return this.useNginx("recipe");
  }

  async useNginx(kind: "recipe" | "bare", settings = ""): Promise<void> {
    this.url = this.#stack.use(await startNginx(this.url, kind, settings)).url;
  }

  reload(config: string): void {
    writeFileSync(this.#file, this.#hasProxyUser ? proxyUser + config : config);
    this.server.reload();
  }

  async client(options: NodeConnectionOptions = {}): Promise<NatsConnection> {
    const client = await connect({ servers: this.server.url, reconnect: false, ...options });
    return this.#stack.adopt(client, () => client.close());
  }

  async monitor(path: string): Promise<string> {
    return (await fetch(`${this.server.monitorUrl}${path}`)).text();
  }

  /** `line` is a method and a path, such as "GET /kv/b/k". */
  async call(
    line: string,
    headers: HeaderValues = {},
    body: RequestInit["body"] = null,
  ): Promise<Outcome> {
    const [method = "", path = ""] = line.split(" ");
    const response = await fetch(`${this.url}/v1${path}`, {
      method,
      headers: { ...(this.#hasProxyUser && basic("web")), ...headers },
      body,
    });
    const bytes = new Uint8Array(await response.arrayBuffer());
    const text = new TextDecoder().decode(bytes);
    const reference = this.#schemaOf(method, response, bytes.length > 0);
    const json: unknown = reference && JSON.parse(text);
    if (reference !== undefined) {
      checkSchema(reference, json);
    }
    return { status: response.status, headers: response.headers, bytes, text, json };
  }

  async status(...call: Parameters<TestGateway["call"]>): Promise<number> {
    return (await this.call(...call)).status;
  }

  async events(path: string, headers: HeaderValues = {}): Promise<Events> {
    const aborter = new AbortController();
    const response = await fetch(`${this.url}/v1${path}`, {
      headers: { accept: "text/event-stream", ...(this.#hasProxyUser && basic("web")), ...headers },
      signal: aborter.signal,
    });
    this.#schemaOf("GET", response, true);
    const schemas: HeaderValues = {
      nats: "Message",
      streams: "StreamMessage",
      kvm: "KvEntry",
      objm: "ObjectInfo",
    };
    const events = eventsOf(response);
    return {
      status: response.status,
      next: async () => {
        const event = required((await events.next()).value, "the event stream has ended");
        if (event.event === "msg" || event.event === "update") {
          checkSchema(`#/components/schemas/${schemas[path.split("/")[1] ?? ""]}`, event.data);
        }
        return event;
      },
      [Symbol.dispose]: () => aborter.abort(),
    };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }

  /** Fails unless the status and the content type are described. */
  #schemaOf(
    method: string,
    { url, status, headers }: Response,
    hasBody: boolean,
  ): string | undefined {
    const { paths, components } = required(description, "the description is loaded");
    const path = Object.keys(paths).find((template) => {
      const pattern = template
        .replace(/\{(?:subject|key|name)\}/, ".+")
        .replace(/\{\w+\}/g, "[^/]+");
      return new RegExp(`^/v1${pattern}$`).test(new URL(url).pathname);
    });
    const operation = paths[path ?? ""]?.[method.toLowerCase()];
    const failure = operation?.responses["4XX"];
    let described =
      failure === undefined || "$ref" in failure ? components.responses.Failure : failure;
    if (status < 400) {
      described = required(operation?.responses[status], `${status} of ${url} is described`);
      this.succeeded.add(operation?.operationId ?? "");
    }
    if (described.content === undefined && !hasBody) {
      return undefined;
    }
    return required(
      described.content?.[headers.get("content-type") ?? ""] ?? described.content?.["*/*"],
      `the type of ${url} is described`,
    ).schema?.$ref;
  }
}

async function* eventsOf({ body }: Response): AsyncGenerator<ServerEvent, undefined> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of body ?? []) {
    const blocks = (rest + decoder.decode(chunk, { stream: true })).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks.map((one) => one.replace(/^(?::|retry: \d+)\n/gm, ""))) {
      const fields = /^event: (\w+)\n(?:id: ([\d-]+)\n)?data: ([^\r\n]*)$/.exec(block);
      const [, event = "", id = "", data = ""] = required(fields, "the event is well-formed");
      yield { event, id, data: JSON.parse(data) };
    }
  }
  return undefined;
}

/** Sends the text as it is, and returns all that arrives until the server closes the connection. */
export async function rawExchange(url: string, request: string): Promise<string> {
  const socket = dial(Number(new URL(url).port), "127.0.0.1");
  socket.write(request);
  return Buffer.concat(await socket.toArray()).toString();
}

export function patterned(length: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(length).map((_, at) => at % 251);
}

/** Returns the form in which `fetch` sends and receives a header value in UTF-8. */
export function utf8Header(text: string): string {
  return Buffer.from(text).toString("latin1");
}
