// Finds or creates the two streams of an account: the session log and the retained messages.

import { isJsonObject, type JsonObject } from "../../formats/json-fields.ts";
import { metadataSettings } from "../../formats/metadata-settings.ts";
import { mqttLogStream, mqttRetainedPrefix, mqttRetainedStream } from "../../subjects/reserved.ts";
import { internalPrefix } from "../message/topics.ts";
import type { Reply, StreamClient } from "./stream-client.ts";

export const logStream: string = mqttLogStream;
export const retainedStream: string = mqttRetainedStream;
export const retainedPrefix: string = mqttRetainedPrefix;

/** The metadata key for the number of replicas that the server chose. */
const defaultKey = "mqtt_default_replicas";

const streamNotFound = 10059;
const streamNameInUse = 10058;
const notEnabledForAccount = 10039;

export type OpenedStreams =
  /** `logId` is new whenever the log stream is created. */
  | { readonly kind: "open"; readonly logId: string }
  /** The account has no JetStream. */
  | { readonly kind: "disabled" }
  | { readonly kind: "failed"; readonly reason: string; readonly isTemporary: boolean };

export interface StreamsRequest {
  readonly streams: StreamClient;
  /** The numbers of replicas to try for a new stream, in order. */
  readonly replicas: readonly number[];
  /** Whether the number of replicas is a default, which `growStreams` may raise. */
  readonly mayGrow: boolean;
  /** The id for the log if it has to be created. */
  readonly newLogId: string;
}

/**
 * The subjects of a log contain its id, so that the logs of two domains that a leaf node link joins
 * stay separate.
 */
export function logPrefix(logId: string): string {
  return `${internalPrefix}log.${logId}.`;
}

export function openStreams(
  request: StreamsRequest,
  onDone: (result: OpenedStreams) => void,
): void {
  const common = { storage: "file", retention: "limits", allow_direct: true };
  const log = {
    ...common,
    name: logStream,
    description: "MQTT sessions",
    subjects: [`${logPrefix(request.newLogId)}>`],
    // A publish is acknowledged without a write if the log shows no subscriber, so a stale read
    // would lose the message.
    metadata: { [metadataSettings.reads.key]: "linearizable" },
  };
  const retained = {
    ...common,
    name: retainedStream,
    subjects: [`${retainedPrefix}>`],
    max_msgs_per_subject: 1,
    allow_msg_ttl: true,
  };
  ensure(request, log, request.replicas, (ofLog) => {
    const logId = /^\$MQTT\.log\.(\w+)\.>$/.exec(String(configIn(ofLog)["subjects"]))?.[1];
    if (logId === undefined) {
      onDone(failureOf(logStream, ofLog));
      return;
    }
    const finish = (reply: Reply): void =>
      onDone(reply.kind === "ok" ? { kind: "open", logId } : failureOf(retainedStream, reply));
    ensure(request, retained, request.replicas, (reply) => {
      const config = configIn(reply);
      if (
        reply.kind !== "ok" ||
        (config["allow_direct"] === true && config["allow_msg_ttl"] === true)
      ) {
        finish(reply);
      } else {
        // nats-server created this stream.
        request.streams.api(
          `STREAM.UPDATE.${retainedStream}`,
          { ...config, allow_direct: true, allow_msg_ttl: true },
          finish,
        );
      }
    });
  });
}

function ensure(
  request: StreamsRequest,
  config: { readonly name: string; readonly metadata?: object | undefined },
  replicas: readonly number[],
  onDone: (reply: Reply) => void,
): void {
  const { streams } = request;
  streams.api(`STREAM.INFO.${config.name}`, null, (found) => {
    if (found.kind !== "error" || found.code !== streamNotFound) {
      onDone(found);
      return;
    }
    const count = replicas[0] ?? 1;
    const metadata = request.mayGrow
      ? { ...config.metadata, [defaultKey]: `${count}` }
      : config.metadata;
    streams.api(
      `STREAM.CREATE.${config.name}`,
      { ...config, metadata, num_replicas: count },
      (created) => {
        if (created.kind === "error" && created.code === streamNameInUse) {
          streams.api(`STREAM.INFO.${config.name}`, null, onDone);
        } else if (created.kind === "error" && !created.isTemporary && replicas.length > 1) {
          ensure(request, config, replicas.slice(1), onDone);
        } else {
          onDone(created);
        }
      },
    );
  });
}

/**
 * Raises the number of replicas of the streams that still have the default with which they were
 * created. Release 1.0.0 did not record that, so with `isDefault` its streams with two replicas
 * count too.
 */
export function growStreams(
  streams: StreamClient,
  replicas: number,
  isDefault: boolean,
  onFailed: () => void,
): void {
  for (const name of [logStream, retainedStream]) {
    streams.api(`STREAM.INFO.${name}`, null, (found) => {
      const config = configIn(found);
      const metadata = isJsonObject(config["metadata"]) ? config["metadata"] : {};
      const current = Number(config["num_replicas"]);
      const chosen = metadata[defaultKey] ?? (isDefault ? "2" : "");
      if (found.kind !== "ok") {
        onFailed();
      } else if (current < replicas && chosen === `${current}`) {
        streams.api(
          `STREAM.UPDATE.${name}`,
          {
            ...config,
            num_replicas: replicas,
            metadata: { ...metadata, [defaultKey]: `${replicas}` },
          },
          (updated) => updated.kind === "ok" || onFailed(),
        );
      }
    });
  }
}

function configIn(reply: Reply): JsonObject {
  const config = reply.kind === "ok" ? reply.body["config"] : null;
  return isJsonObject(config) ? config : {};
}

function failureOf(stream: string, reply: Reply): OpenedStreams {
  if (reply.kind === "error" && reply.code === notEnabledForAccount) {
    return { kind: "disabled" };
  }
  const reasons = {
    ok: "it has other subjects",
    none: "JetStream did not reply",
    error: reply.kind === "error" ? reply.description : "",
  };
  const isTemporary =
    reply.kind === "none" ||
    (reply.kind === "error" && (reply.isTemporary || reply.code === streamNotFound));
  return { kind: "failed", reason: `stream ${stream}: ${reasons[reply.kind]}`, isTemporary };
}
