// Extends three requests for `midge migrate`. They keep their subjects, so a user's permissions
// apply to them unchanged.

import type { Gradual } from "../../base/gradual.ts";
import { utf8Bytes } from "../../base/text.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { probedValues } from "../../formats/protocol-level.ts";
import { isCreationTime, isMigrationCopy, migrationHeader } from "../../protocol/migration-copy.ts";
import { apiErrors, unreadableNow } from "../api-error.ts";
import { BackupError } from "../backup/backup-error.ts";
import { readConsumerRecord } from "../backup/consumer-record.ts";
import { keepingPassedMessages } from "../backup/nats-consumers.ts";
import type { RestoredConsumer } from "../backup/restored-messages.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import { isTimeCold } from "../store/message-reads.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiConsumer, ApiStream } from "./api-context.ts";

/** For `INFO`: a copy keeps the state of its origin here, which it does not on nats-server. */
export function accountMigrationJson(call: ApiCall): object | undefined {
  return call.header(migrationHeader) === null
    ? undefined
    : { keeps_state: probedValues.keepsState };
}

/**
 * For `STREAM.INFO`: the number of connected mirrors and sources of other accounts or domains, and
 * a mirror's offset.
 */
export function streamMigrationJson(
  call: ApiCall,
  { consumerSet, access }: ApiStream,
): object | undefined {
  if (call.header(migrationHeader) === null) {
    return undefined;
  }
  const isForeign = ({ config: { direct, metadata } }: ApiConsumer): boolean => {
    const account = metadata?.["_nats.src.acc"] ?? metadata?.["_nats.mirror.acc"];
    const domain = metadata?.["_nats.src.domain"] ?? metadata?.["_nats.mirror.domain"] ?? "";
    return direct && (account !== access.account || domain !== call.context.settings.domain);
  };
  return {
    foreign_readers: [...consumerSet.all].filter(isForeign).length,
    origins: access.config.mirror === null ? undefined : access.origins?.backedUp(),
  };
}

/**
 * `CONSUMER.RESET` with `midge_created`. The request is also a consumer's record of a backup, whose
 * configuration is ignored.
 */
export function importConsumerState(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
  createdNanos: bigint,
): void {
  const { access, consumerSet } = stream;
  const isAllowed = (): boolean =>
    isMigrationCopy(access.config.metadata) && access.config.retention !== "interest";
  const state =
    isAllowed() && isCreationTime(createdNanos) ? stateIn(call, stream, consumer) : "not allowed";
  if (typeof state === "string") {
    call.refuse(apiErrors.consumerInvalidReset(state));
    return;
  }
  const { name, config } = consumer;
  access.scans.request(completed(access, { name, config, createdNanos, state }), (restored) => {
    if (stream.consumerSet !== consumerSet || !isAllowed()) {
      call.refuse(apiErrors.clusterNotAvail);
    } else if (restored === "unavailable") {
      call.refuse(apiErrors.consumerInvalidReset(unreadableNow));
    } else {
      consumerSet.replace(restored, (failure) => {
        if (failure === null) {
          call.answer({ reset_seq: state.deliveredStream + 1, midge_imported: true });
        } else {
          call.refuse(failure);
        }
      });
    }
  });
}

/** Returns the reason if the state is invalid. */
function stateIn(
  call: ApiCall,
  { access }: ApiStream,
  { name, config }: ApiConsumer,
): ConsumerBackup | string {
  try {
    const { state } = readConsumerRecord(name, utf8Bytes(call.text));
    const last = Math.max(access.store.state.lastSequence, Number(config.optStartSequence) - 1);
    if (!isStorable(state)) {
      return "the state has an invalid sequence or count";
    }
    return state.deliveredStream > last || state.floorStream > state.deliveredStream
      ? "the state is ahead of the stream"
      : state;
  } catch (failure) {
    if (failure instanceof BackupError) {
      return failure.message;
    }
    throw failure;
  }
}

function isStorable(state: ConsumerBackup): boolean {
  const { deliveredConsumer, floorConsumer, pending, redelivered } = state;
  const isCount = (count: number): boolean => Number.isSafeInteger(count + 1);
  return (
    [deliveredConsumer, floorConsumer].every(isCount) &&
    pending.every(({ sequence, consumerSequence }) => sequence > 0 && isCount(consumerSequence)) &&
    [...redelivered].every(([sequence, count]) => sequence > 0 && isCount(count))
  );
}

/** Adds the parts of the state that follow from the stored messages. */
function* completed(
  { store, config }: ApiStream["access"],
  consumer: RestoredConsumer & { readonly createdNanos: bigint },
): Gradual<RestoredConsumer> {
  if (config.retention === "workqueue") {
    return (yield* keepingPassedMessages([consumer], store))[0] ?? consumer;
  }
  if (consumer.config.deliverPolicy !== "last_per_subject" || config.maxMessagesPerSubject === 1) {
    return consumer;
  }
  while (isTimeCold(store, consumer.createdNanos, store.search.stepView)) {
    yield;
  }
  const resume = store.sequenceAt(Number(consumer.createdNanos / bigNanosPerMicro)) - 1;
  return { ...consumer, state: { ...consumer.state, resume: Math.max(0, resume) } };
}
