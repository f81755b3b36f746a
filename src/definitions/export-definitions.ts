// Reads the streams and durable consumers of an account through the JetStream API, and returns them
// as a definitions file. `midge definitions` and the dashboard both use it.

import { accepted, type Result, refused } from "../base/result.ts";
import { apiErrorCode, requestApi } from "../client/api-request.ts";
import type { ClientConnection } from "../client/client-connection.ts";
import { inParallel } from "../client/concurrency.ts";
import { JetStreamClient, type RetryPolicy } from "../client/jetstream-client.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import type { FieldKinds } from "./field-kinds.ts";
import { consumerFields, streamFields } from "./fields.ts";
import { isPausedForCopies } from "./pause-deadline.ts";
import { definitionsText } from "./write-definitions.ts";

/** Shorter than the idle timeout of the monitoring port, on which the dashboard waits. */
const timeoutMillis = 8000;
/** Both Midge and nats-server keep the state of MQTT in streams with this prefix. */
const internalPrefix = "$MQTT_";

export interface ExportQuery {
  /** The prefix of JetStream API subjects. */
  readonly prefix: string;
  /** Empty for all streams of the account. */
  readonly streams: readonly string[];
  /** Selects this consumer, even if it is ephemeral. Empty for all durable consumers. */
  readonly consumer: string;
}

export interface Exported {
  readonly text: string;
  /** Names each consumer or setting that is missing from the text, and says why. */
  readonly omissions: readonly string[];
}

/** Fails if a stream cannot be read. */
export function exportDefinitions(
  client: Pick<ClientConnection, "request">,
  query: ExportQuery,
  retries?: RetryPolicy,
): Promise<Result<Exported, string>> {
  const jetStream = new JetStreamClient({
    send: (request) => requestApi(client, request, parseRelayedObject),
    prefix: query.prefix,
    timeoutMillis,
    retries,
  });
  return new Export(jetStream, query).run();
}

class Export {
  readonly #jetStream: JetStreamClient;
  readonly #query: ExportQuery;
  readonly #omissions: string[] = [];

  constructor(jetStream: JetStreamClient, query: ExportQuery) {
    this.#jetStream = jetStream;
    this.#query = query;
  }

  async run(): Promise<Result<Exported, string>> {
    const streams = await this.#streams();
    if (!streams.ok) {
      return streams;
    }
    const wanted = await inParallel([...streams.value.keys()], async (stream) =>
      (await this.#consumerNames(stream)).map((name) => ({ stream, name })),
    );
    const found = await inParallel(wanted.flat(), async ({ stream, name }) => ({
      stream,
      config: await this.#consumer(stream, name),
    }));
    const byStream = Map.groupBy(found, ({ stream }) => stream);
    const stored = [...streams.value].map(([name, config]) => ({
      config,
      consumers: (byStream.get(name) ?? []).map((one) => one.config).filter(isJsonObject),
    }));
    return accepted({ text: definitionsText(stored), omissions: this.#omissions.sort() });
  }

  /** Returns the configurations by name. */
  async #streams(): Promise<Result<ReadonlyMap<string, JsonObject>, string>> {
    const { streams: chosen } = this.#query;
    const listed = chosen.length > 0 ? accepted([]) : await this.#jetStream.streamNames();
    if (!listed.ok) {
      return refused(`cannot list the streams: ${listed.refusal.description}`);
    }
    const names = [...chosen, ...listed.value.filter((name) => !name.startsWith(internalPrefix))];
    const configs = new Map<string, JsonObject>();
    const replies = await inParallel(names, async (name) => ({
      name,
      info: await this.#jetStream.request(`STREAM.INFO.${name}`),
    }));
    for (const { name, info } of replies) {
      if (info.ok) {
        configs.set(name, this.#configIn(info.value, `stream ${name}`, streamFields));
      } else if (chosen.length > 0 || info.refusal.code !== apiErrorCode.noStream) {
        return refused(`cannot read stream ${name}: ${info.refusal.description}`);
      }
    }
    return accepted(configs);
  }

  async #consumerNames(stream: string): Promise<readonly string[]> {
    if (this.#query.consumer !== "") {
      return [this.#query.consumer];
    }
    const names = await this.#jetStream.consumerNames(stream);
    if (!names.ok) {
      this.#omissions.push(`the consumers of ${stream}: ${names.refusal.description}`);
    }
    return names.ok ? names.value : [];
  }

  /** Returns null for a consumer that does not belong in the file. */
  async #consumer(stream: string, name: string): Promise<JsonObject | null> {
    const label = `consumer ${stream} > ${name}`;
    const isChosen = this.#query.consumer !== "";
    const info = await this.#jetStream.request(`CONSUMER.INFO.${stream}.${name}`);
    if (!info.ok) {
      if (isChosen || info.refusal.code !== apiErrorCode.noConsumer) {
        this.#omissions.push(`${label}: ${info.refusal.description}`);
      }
      return null;
    }
    // The server creates the consumers of mirrors and sources itself.
    const { durable_name, sourcing } = new Fields(info.value).object("config") ?? {};
    if (!isChosen && (!durable_name || sourcing)) {
      return null;
    }
    const { pause_until, ...config } = this.#configIn(info.value, label, consumerFields);
    // The time of a pause stays in the configuration after the pause has ended.
    return info.value["paused"] && !isPausedForCopies({ pause_until })
      ? { ...config, pause_until }
      : config;
  }

  /** A newer server may report settings that a definitions file cannot have. */
  #configIn(info: JsonObject, label: string, known: FieldKinds): JsonObject {
    const config = new Fields(info).object("config") ?? {};
    for (const [key, value] of Object.entries(config)) {
      if (!Object.hasOwn(known, key) && value && JSON.stringify(value) !== "{}") {
        this.#omissions.push(`the setting "${key}" of ${label}: definitions do not support it`);
      }
    }
    return config;
  }
}
