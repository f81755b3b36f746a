// Reads the delivery state of a stream's consumers. Only a backup has it, before the messages, so
// the command requests one and abandons it there.

import { utf8Text } from "../base/bytes.ts";
import { accepted, type Result } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { type ApiFailure, isElectionError } from "../client/api-request.ts";
import { timeoutError } from "../client/client-connection.ts";
import { maxRetryMillis } from "../client/jetstream-client.ts";
import { RetryPeriod } from "../client/retry-period.ts";
import { SnapshotTransfer } from "../client/snapshot-transfer.ts";
import { type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { migrationError, type Side, type StreamInfo } from "./side.ts";

const consumerPrefix = "consumers/";
const windowBytes: number = 1024 * 1024;
const timeoutMillis = 10_000;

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
  if (names.size === 0) {
    return new Map();
  }
  // Each attempt has its own inbox, because a request that has failed may have started a transfer.
  for (const period = new RetryPeriod(origin.deps, maxRetryMillis); ; await period.delay()) {
    const records = await readOnce(origin, stream, names);
    if (records.ok) {
      return records.value;
    }
    const failure = records.refusal;
    if (failure.description.startsWith("Permissions Violation")) {
      return new Map();
    }
    if (period.isOver || !(isElectionError(failure) || failure.description === timeoutError)) {
      throw origin.failure(`STREAM.SNAPSHOT.${stream}`, failure);
    }
  }
}

/** Returns the failure of the request, and rejects after a failure of the transfer. */
async function readOnce(
  origin: Side,
  stream: string,
  names: ReadonlySet<string>,
): Promise<Result<ReadonlyMap<string, JsonObject>, ApiFailure>> {
  const { client, deps, prefix } = origin;
  const records = new Map<string, JsonObject>();
  let isComplete = false;
  using transfer: SnapshotTransfer = new SnapshotTransfer(
    deps,
    client,
    ({ name, sequence, content }) => {
      if (sequence > 0 || name.length === 0) {
        isComplete = true;
        transfer.stop();
        return;
      }
      const consumer = utf8Text(name).slice(consumerPrefix.length);
      const record = names.has(consumer) ? parseRelayedObject(utf8Text(content)) : null;
      if (record?.ok) {
        records.set(consumer, { ...record.value, config: {} });
      }
    },
  );
  const started = await origin.send({
    subject: `${prefix}.STREAM.SNAPSHOT.${stream}`,
    payload: utf8Bytes(JSON.stringify(transfer.requestFields(windowBytes))),
    timeoutMillis,
  });
  if (!started.ok) {
    return started;
  }
  const failure = await transfer.complete();
  if (!isComplete) {
    const error = failure?.description ?? "the backup ended early";
    throw migrationError(`cannot read the state of its consumers at the origin: ${error}`);
  }
  return accepted(records);
}
