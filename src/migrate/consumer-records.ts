// Reads the delivery state of a stream's consumers. Only a backup has it, before the messages, so
// the command requests one and abandons it there.

import { utf8Text } from "../base/bytes.ts";
import { messageOf } from "../base/server-error.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { type ArchiveEntry, ArchiveReader } from "../formats/archive-reader.ts";
import { type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { S2StreamReader } from "../formats/s2-stream.ts";
import { migrationError, type Side, type StreamInfo } from "./side.ts";

const consumerPrefix = "consumers/";
const windowBytes: number = 1024 * 1024;
const maxChunkBytes: number = 128 * 1024;
const silenceMillis = 10_000;

/**
 * A cluster of nats-server backs up only the ack floor. Before 2.15, the consumers follow all
 * messages.
 */
export function revealsConsumers(origin: Side, { reply }: StreamInfo): boolean {
  const isClustered = fieldsIn(reply, "cluster").string("name", "") !== "";
  return origin.isAtLeast(15) && !(origin.isNatsServer && isClustered);
}

/**
 * Returns the records of the consumers with these names, except for those that no longer exist.
 * Returns none if the user may not back up.
 */
export async function readConsumerRecords(
  origin: Side,
  stream: string,
  names: ReadonlySet<string>,
): Promise<ReadonlyMap<string, JsonObject>> {
  const { client, deps } = origin;
  const records = new Map<string, JsonObject>();
  if (names.size === 0) {
    return records;
  }
  const { promise: ended, resolve: end } = Promise.withResolvers<string | null>();
  const take = ({ name, sequence, content }: ArchiveEntry): void => {
    if (sequence > 0 || name.length === 0) {
      end(null);
      return;
    }
    const consumer = utf8Text(name).slice(consumerPrefix.length);
    const record = names.has(consumer) ? parseRelayedObject(utf8Text(content)) : null;
    if (record?.ok) {
      records.set(consumer, { ...record.value, config: {} });
    }
  };
  const archive = new ArchiveReader(take);
  const compressed = new S2StreamReader((bytes) => archive.write(bytes), deps.compression.s2);
  const inbox = client.newInbox();
  let heardAt = deps.clock.monotonicMillis();
  using _subscription = client.subscribe(inbox, {
    onError: end,
    onMessage: ({ reply, payload }) => {
      heardAt = deps.clock.monotonicMillis();
      try {
        compressed.write(payload.slice());
      } catch (failure) {
        end(messageOf(failure));
      }
      if (payload.length === 0) {
        end("the backup ended early");
      } else if (reply !== "") {
        client.post({ subject: reply, payload: new Uint8Array(0) });
      }
    },
  });
  const request = {
    deliver_subject: inbox,
    chunk_size: Math.min(maxChunkBytes, client.maxPayload),
    window_size: windowBytes,
  };
  const started = await origin.attempt(`STREAM.SNAPSHOT.${stream}`, request);
  if (!started.ok) {
    if (started.refusal.description.startsWith("Permissions Violation")) {
      return records;
    }
    throw origin.failure(`STREAM.SNAPSHOT.${stream}`, started.refusal);
  }
  using _silence = deps.timers.every(silenceMillis / 10, () => {
    if (client.isClosed || deps.clock.monotonicMillis() - heardAt > silenceMillis) {
      end("the backup does not arrive");
    }
  });
  const error = await ended;
  if (error !== null) {
    throw migrationError(`cannot read the state of its consumers at the origin: ${error}`);
  }
  return records;
}
