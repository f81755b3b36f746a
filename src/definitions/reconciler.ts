// Compares definitions with an account, and creates or updates streams and consumers through the
// JetStream API. `midge apply`, a starting server and the embedding API all use it. It never
// deletes anything.

import { required } from "../base/assert.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { type ApiFailure, requestApi, requestAwaitingCopies } from "../client/api-request.ts";
import { type ClientConnection, timeoutError } from "../client/client-connection.ts";
import { inParallel, maxConcurrentRequests } from "../client/concurrency.ts";
import { JetStreamClient, type RetryPolicy } from "../client/jetstream-client.ts";
import { extensionHeaders, extensionIn } from "../client/midge-extension.ts";
import { Fields, type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { type Change, type Comparison, comparisonOf } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import { subjectsDefinedIn } from "./differences.ts";
import { execute } from "./executor.ts";
import { protectLast } from "./late-protection.ts";
import type { Outcome, Send } from "./outcome.ts";
import type { PausingDeps } from "./paused-workers.ts";
import { createdInSteps, planOf } from "./plan.ts";
import { returnSubjects } from "./subject-moves.ts";

const timeoutMillis = 10_000;

export interface Requester extends Pick<ClientConnection, "request"> {
  pause(millis: number): Promise<unknown>;
  /** A starting server has none, because it compares again before each attempt. */
  readonly retries?: RetryPolicy;
}

export class Reconciler {
  readonly #client: Requester;
  readonly #jetStream: JetStreamClient;
  readonly #prefix: string;
  readonly #isOwnServer: boolean;
  /** The new interest streams that cannot be created in steps, for lack of a permission. */
  readonly #createOnly: Set<string> = new Set();
  /**
   * The last failure without a response. After many of them, the remaining requests fail at once
   * instead of timing out one after another.
   */
  #silence: { readonly failure: ApiFailure; readonly count: number } | null = null;
  /** The consecutive probes without a response, for streams and for consumers, limited likewise. */
  readonly #probeTimeouts: Map<string, number> = new Map();

  /**
   * `isOwnServer` is for a server's internal client. Any other client may reach the JetStream of
   * nats-server, also through a Midge server.
   */
  constructor(client: Requester, prefix = "$JS.API", isOwnServer = true) {
    this.#client = client;
    this.#jetStream = new JetStreamClient({
      // nats-server refuses the second copy of an update that seals a stream, for example.
      send: (request) =>
        request.subject.startsWith(`${prefix}.STREAM.UPDATE.`)
          ? requestAwaitingCopies(client, request, parseRelayedObject)
          : requestApi(client, request, parseRelayedObject),
      prefix,
      timeoutMillis,
      retries: client.retries,
    });
    this.#prefix = prefix;
    this.#isOwnServer = isOwnServer;
  }

  /** Changes nothing. The result is in the order of the definitions. */
  async compare(definitions: readonly Definition[]): Promise<readonly Comparison[]> {
    const streams = new Map<string, Result<JsonObject, ApiFailure>>();
    const names = [...new Set(definitions.map(({ stream }) => stream))];
    await inParallel(names, async (name) => streams.set(name, await this.#describe(name)));
    const definedSubjects = subjectsDefinedIn(definitions);
    return inParallel(definitions, async (definition) => {
      const { stream, consumer } = definition;
      const info = required(streams.get(stream), "the information of a defined stream");
      const ofStream = configIn(info);
      const reply =
        consumer === null || !ofStream.ok
          ? ofStream
          : consumerConfigIn(await this.#responseTo(`CONSUMER.INFO.${stream}.${consumer}`));
      return comparisonOf(definition, reply, {
        definedSubjects,
        isMidge: this.#isOwnServer || (info.ok && extensionIn(info.value) !== null),
        stream: ofStream.ok ? ofStream.value : {},
      });
    });
  }

  /**
   * Finds the new interest streams with consumers or copies that the user may not update. `perform`
   * then creates them with interest retention at once. Returns a warning for each.
   */
  async checkPermissions(
    changes: readonly Change[],
    definitions: readonly Definition[],
  ): Promise<readonly string[]> {
    const warnings = await inParallel([...createdInSteps(changes, definitions)], async (stream) => {
      // An update without a configuration is invalid, so it changes nothing.
      const obstacle = await this.#probe(`STREAM.UPDATE.${stream}`);
      if (obstacle === null) {
        return [];
      }
      this.#createOnly.add(stream);
      return `stream ${stream} drops any message that arrives before its consumers and copies exist, because ${obstacle}`;
    });
    return warnings.flat();
  }

  /**
   * Continues after a failure, except with the changes that depend on it. The changes must include
   * every missing consumer of their streams. `definitions` is the whole file.
   */
  perform(
    changes: readonly Change[],
    definitions: readonly Definition[],
    warn: (text: string) => void,
  ): Promise<readonly Outcome[]> {
    const send: Send = (operation, body) => this.#request(operation, body);
    const deps: PausingDeps = {
      send,
      describe: (stream) => this.#describe(stream),
      pause: (millis) => this.#client.pause(millis),
      probe: (operation, body) => this.#probe(operation, body),
      warn,
      isOwnServer: this.#isOwnServer,
    };
    return protectLast(changes, send, async (parts) =>
      returnSubjects(
        await execute(parts, planOf(parts, definitions, this.#createOnly), deps),
        send,
      ),
    );
  }

  /** A link that denies the subject reports no violation, so only a response shows permission. */
  async #probe(operation: string, body?: JsonObject): Promise<string | null> {
    const obstacle = (error: string): string =>
      `the user cannot reach ${this.#prefix}.${operation}: ${error}`;
    const [kind = ""] = operation.split(".");
    if ((this.#probeTimeouts.get(kind) ?? 0) >= maxConcurrentRequests) {
      return obstacle(timeoutError);
    }
    const reply = await this.#request(operation, body);
    // A denied request can time out although the server responds to all others.
    this.#silence = null;
    const cause = reply.ok || reply.refusal.code !== null ? null : reply.refusal.description;
    this.#probeTimeouts.set(
      kind,
      cause === timeoutError ? (this.#probeTimeouts.get(kind) ?? 0) + 1 : 0,
    );
    return cause === null ? null : obstacle(cause);
  }

  #describe(stream: string): Promise<Result<JsonObject, ApiFailure>> {
    return this.#responseTo(`STREAM.INFO.${stream}`, undefined, extensionHeaders);
  }

  /** Returns the configuration in the response. */
  async #request(operation: string, body?: JsonObject): Promise<Result<JsonObject, ApiFailure>> {
    return configIn(await this.#responseTo(operation, body));
  }

  async #responseTo(
    operation: string,
    body?: JsonObject,
    headers?: Uint8Array,
  ): Promise<Result<JsonObject, ApiFailure>> {
    if (this.#silence !== null && this.#silence.count >= maxConcurrentRequests) {
      return refused(this.#silence.failure);
    }
    // Every request is idempotent: a second creation or update with the same configuration changes
    // nothing, and a pause is set to a fixed time or ended.
    const reply = await this.#jetStream.request(operation, body, { headers });
    this.#silence =
      !reply.ok && reply.refusal.description === timeoutError
        ? { failure: reply.refusal, count: (this.#silence?.count ?? 0) + 1 }
        : null;
    return reply;
  }
}

function configIn(reply: Result<JsonObject, ApiFailure>): Result<JsonObject, ApiFailure> {
  return reply.ok ? accepted(new Fields(reply.value).object("config") ?? {}) : reply;
}

/** Omits the time of a pause that has ended, which the configuration still has. */
function consumerConfigIn(reply: Result<JsonObject, ApiFailure>): Result<JsonObject, ApiFailure> {
  const config = configIn(reply);
  return config.ok && reply.ok && !reply.value["paused"]
    ? accepted({ ...config.value, pause_until: undefined })
    : config;
}
