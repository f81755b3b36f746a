// Finds out whether the target accepts the final settings, by creating an empty trial stream for
// each stream, with its consumers. No API reports a server's store limits or placement tags to an
// account. Reservations are kept until all trials exist.

import { fieldsIn } from "../client/account-survey.ts";
import { type ApiReply, apiErrorCode } from "../client/api-request.ts";
import { eachConcurrently } from "../client/concurrency.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { protectedKey } from "../formats/stream-protection.ts";
import { migrationCopyKey } from "../protocol/migration-copy.ts";
import { type Consumer, pausedConfig } from "./consumer-move.ts";
import { type Difference, settingDifference } from "./differences.ts";
import {
  isStandalone,
  maxConcurrentStreams,
  type Plan,
  type PlannedStream,
} from "./migration-plan.ts";
import { batchBytesOf, temporaryStream } from "./mirror-feed.ts";
import type { Side, StreamInfo } from "./side.ts";
import { isRestoredWhole, originalConfig, ownMetadata, subjectPrefix } from "./stream-configs.ts";
import { guardName, guardReplicas, hasGuard } from "./subject-guard.ts";

/** The limits of a server or account can fill in these settings of a consumer. */
const defaultedSettings: readonly string[] = ["max_ack_pending", "max_batch", "inactive_threshold"];

interface TrialResult {
  readonly errors: string[];
  readonly differences: Difference[];
}

function isWaiting({ stage, errors }: PlannedStream): boolean {
  return (stage === "new" || stage === "copying") && errors.length === 0;
}

function isDenied(reply: ApiReply): boolean {
  return !reply.ok && reply.refusal.description.startsWith("Permissions Violation");
}

/**
 * Adds what trial streams at the target reveal. No other command may be working there, because they
 * take its space.
 */
export async function rehearsed(target: Side, plan: Plan): Promise<Plan> {
  if (plan.errors.length > 0 || !plan.streams.some(isWaiting)) {
    return plan;
  }
  // Trials that cannot be deleted would keep their reservations.
  const deletion = await target.attempt(`STREAM.DELETE.${temporaryStream(target).name}`);
  if (isDenied(deletion)) {
    return {
      ...plan,
      errors: ["the target's user may not delete streams, which trials and the move need"],
    };
  }
  const errors = new Set(await storeErrors(target, plan.streams.filter(isWaiting)));
  await using rehearsal = new Rehearsal(target);
  const streams = [...plan.streams];
  await eachConcurrently(plan.streams.entries(), maxConcurrentStreams, async ([at, planned]) => {
    if (isWaiting(planned)) {
      const result = await rehearsal.tryStream(planned.stream, planned.copy, planned.consumers);
      streams[at] = {
        ...planned,
        errors: result.errors,
        differences: [...planned.differences, ...result.differences],
      };
    }
  });
  if (plan.createsGuards && !(await hasGuard(target))) {
    const configs = streams.filter(isWaiting).map(({ stream }) => originalConfig(stream.config));
    if (!(await fitsGuard(rehearsal, configs))) {
      errors.add(
        `the reservations leave the target no byte for the stream ${guardName}: raise the limit, or use --no-guard`,
      );
    }
  }
  const batched = streams
    .filter((one) => isWaiting(one) && one.needsMaxBytes && !isRestoredWhole(one.stream.config))
    .sort((one, other) => other.stream.bytes - one.stream.bytes);
  for (const { stream, temporaryReplicas } of batched.slice(0, maxConcurrentStreams)) {
    // A batch overestimates the size of a small message by up to this factor.
    const bytes = Math.min(batchBytesOf(stream.config, true), 3 * stream.bytes + 1);
    const error = await rehearsal.trySpace(stream.config["storage"], temporaryReplicas, bytes);
    if (error !== null) {
      errors.add(
        `the target has no space for the temporary streams beside the reservations: ${error}`,
      );
    }
  }
  return { ...plan, streams, errors: [...errors] };
}

async function fitsGuard(rehearsal: Rehearsal, configs: readonly JsonObject[]): Promise<boolean> {
  const replicas = guardReplicas(configs);
  if (replicas === 0) {
    return true;
  }
  let error = await rehearsal.trySpace("file", replicas, 1);
  if (error !== null && configs.every((config) => config["storage"] === "memory")) {
    error = await rehearsal.trySpace("memory", replicas, 1);
  }
  return !error?.includes("insufficient");
}

/**
 * Checks the servers' stores for the streams that reserve nothing. In a cluster, only the largest
 * is known to need one server.
 */
async function storeErrors(
  target: Side,
  streams: readonly PlannedStream[],
): Promise<readonly string[]> {
  const account = await target.api("INFO");
  const unreserved = streams.filter(
    ({ stream }) =>
      stream.config["max_bytes"] === -1 &&
      Object.keys(ownMetadata(stream.config, "midge.tier.")).length === 0,
  );
  const errors: string[] = [];
  for (const [storage, group] of Map.groupBy(
    unreserved,
    ({ stream }) => stream.config["storage"],
  )) {
    const sizes = group.map(({ stream, copy }) => Math.max(0, stream.bytes - (copy?.bytes ?? 0)));
    const bytes = sizes.reduce(
      (total, size) => (isStandalone(target) ? total + size : Math.max(total, size)),
      0,
    );
    const key = `${storage === "memory" ? "memory" : "storage"}_max_stream_bytes`;
    if (bytes > 0 && !account.has("tiers") && fieldsIn(account, "limits").number(key, -1) <= 0) {
      await using rehearsal = new Rehearsal(target);
      const error = await rehearsal.trySpace(storage, 1, bytes);
      if (error?.includes("insufficient")) {
        errors.push(`the target has no ${storage} storage for ${bytes} bytes: ${error}`);
      }
    }
  }
  return errors;
}

/** Disposing deletes the trial streams. */
class Rehearsal implements AsyncDisposable {
  readonly #target: Side;
  readonly #reserved: Set<string> = new Set();

  constructor(target: Side) {
    this.#target = target;
  }

  /**
   * `copy` is the target's stream of the same name, whose reservation passes to the moved stream.
   */
  async tryStream(
    stream: StreamInfo,
    copy: StreamInfo | null,
    consumers: readonly Consumer[],
  ): Promise<TrialResult> {
    const config = originalConfig(stream.config);
    const reserved = (of: JsonObject): number =>
      Math.max(0, Number(JSON.stringify(of["max_bytes"])));
    const growth = reserved(config) - (copy === null ? 0 : reserved(copy.config));
    const trial = temporaryStream(this.#target);
    const error = await this.#create({
      ...config,
      ...trial,
      ...(growth < reserved(config) && reserved(config) > 0 && { max_bytes: Math.max(1, growth) }),
      // A protected trial could not be deleted.
      metadata: { ...ownMetadata(config), [protectedKey]: undefined, [migrationCopyKey]: "{}" },
      sealed: false,
      mirror: undefined,
      mirror_direct: false,
      sources: undefined,
      republish: undefined,
    });
    const result: TrialResult = { errors: [], differences: [] };
    if (error !== null) {
      const together =
        growth > 0
          ? `, with a max_bytes of ${reserved(config)} beside those of the other streams`
          : "";
      result.errors.push(`the target rejects its settings${together}: ${error}`);
    } else if (this.#reserved.has(trial.name)) {
      const resets = this.#target.keepsState || config["retention"] !== "workqueue";
      await this.#tryConsumers(trial.name, consumers, result);
      const [first] = consumers;
      if (resets && first !== undefined && result.errors.length === 0) {
        await this.#tryReset(trial.name, first.name, result);
      }
    }
    if (growth <= 0) {
      await this.#delete(trial.name);
    }
    return result;
  }

  /** Reserves further space. Returns the target's error, or null. */
  trySpace(storage: unknown, replicas: number, bytes: number): Promise<string | null> {
    return this.#create({
      ...temporaryStream(this.#target),
      storage,
      num_replicas: replicas,
      max_bytes: bytes,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await eachConcurrently(this.#reserved, maxConcurrentStreams, (name) => this.#delete(name));
  }

  async #create(config: JsonObject & { readonly name: string }): Promise<string | null> {
    const reply = await this.#request(`STREAM.CREATE.${config.name}`, config);
    if (reply.ok) {
      this.#reserved.add(config.name);
      return null;
    }
    // The plan computes the number of streams itself, because trials beside copies would count
    // twice.
    return reply.refusal.code === apiErrorCode.tooManyStreams ? null : reply.refusal.description;
  }

  /** If this fails, the next command deletes the trial. */
  async #delete(name: string): Promise<void> {
    if (this.#reserved.delete(name)) {
      await this.#target.attempt(`STREAM.DELETE.${name}`);
    }
  }

  /** One trial stands for all consumers that differ only in names, subjects and start. */
  async #tryConsumers(
    stream: string,
    consumers: readonly Consumer[],
    result: TrialResult,
  ): Promise<void> {
    const particular =
      /^(?:name|durable_name|description|filter_subjects?|deliver_subject|opt_start_.*)$/;
    const groups = Map.groupBy(consumers, (one) =>
      JSON.stringify(pausedConfig(one), (key, value) => (particular.test(key) ? true : value)),
    );
    for (const group of groups.values()) {
      const [first] = group;
      if (first === undefined) {
        continue;
      }
      const config = {
        ...pausedConfig(first),
        deliver_subject: first.config["deliver_subject"] && `${subjectPrefix}.trial`,
      };
      const reply = await this.#request(`CONSUMER.CREATE.${stream}.${first.name}`, {
        stream_name: stream,
        config,
      });
      if (!reply.ok) {
        result.errors.push(
          `the target rejects its consumer ${first.name}: ${reply.refusal.description}`,
        );
        continue;
      }
      for (const difference of changedSettings(
        first.config,
        new Fields(reply.value).object("config") ?? {},
      )) {
        for (const { name } of group) {
          result.differences.push({ ...difference, consumer: name });
        }
      }
    }
  }

  /**
   * Only the permission is checked, because the move recreates a consumer whose settings allow no
   * reset.
   */
  async #tryReset(stream: string, consumer: string, result: TrialResult): Promise<void> {
    if (isDenied(await this.#target.attempt(`CONSUMER.RESET.${stream}.${consumer}`))) {
      result.errors.push(
        `the target's user may not reset consumers: allow ${this.#target.prefix}.CONSUMER.RESET.>`,
      );
    }
  }

  /** Rejects if the target does not reply. */
  async #request(name: string, body: JsonObject): Promise<ApiReply> {
    const reply = await this.#target.attempt(name, body);
    if (!reply.ok && reply.refusal.code === null) {
      throw this.#target.failure(name, reply.refusal);
    }
    return reply;
  }
}

function changedSettings(wanted: JsonObject, created: JsonObject): readonly Difference[] {
  return defaultedSettings.flatMap((key) => {
    const value = JSON.stringify(created[key] ?? 0);
    return value === JSON.stringify(wanted[key] ?? 0)
      ? []
      : settingDifference(key, `becomes ${value}`);
  });
}
