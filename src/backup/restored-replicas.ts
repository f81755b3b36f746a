// Waits until the replicas of a restored stream have its messages. A server confirms a restore as
// soon as one replica has them.

import { fieldsIn } from "../client/account-survey.ts";
import { RetryPeriod } from "../client/retry-period.ts";
import { Fields, isJsonObject } from "../formats/json-fields.ts";
import { type BackupApi, RequestError } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";

/** A replica gets this long, and if its server is up, further time for the stream's size. */
const minWaitMillis = 30_000;
/** A megabyte per second. */
const minBytesPerMilli = 1000;

export interface ReplicatedStream {
  readonly stream: string;
  readonly replicas: number;
  readonly bytes: number;
}

/** Rejects with ServerError unless every replica has the stream in time. */
export async function awaitReplicas(
  api: BackupApi,
  { stream, replicas, bytes }: ReplicatedStream,
): Promise<void> {
  const period = new RetryPeriod(api.deps, minWaitMillis + bytes / minBytesPerMilli);
  const restartPeriod = new RetryPeriod(api.deps, minWaitMillis);
  // The replicas of a busy stream may never be current at the same moment.
  const complete = new Set<string>();
  while (replicas > 1) {
    const cluster = await clusterOf(api, stream);
    const leader = cluster.string("leader", "");
    for (const name of leader === "" ? [] : [leader, ...followers(cluster, "current")]) {
      complete.add(name);
    }
    if (complete.size >= replicas) {
      return;
    }
    const down = [...followers(cluster, "offline").difference(complete)];
    if (period.isOver || (down.length > 0 && restartPeriod.isOver)) {
      const reason = down.length > 0 ? `it waits for ${down.join(", ")}` : "see nats stream info";
      throw backupError(
        `it was created, but has only ${complete.size} of its ${replicas} replicas so far: ${reason}`,
      );
    }
    api.deps.progress(`waiting for the replicas of ${stream}`, bytes);
    await period.delay();
  }
}

/** Has no fields during an election. */
async function clusterOf(api: BackupApi, stream: string): Promise<Fields> {
  try {
    return fieldsIn(new Fields(await api.request(`STREAM.INFO.${stream}`, {})), "cluster");
  } catch (failure) {
    if (failure instanceof RequestError && failure.isTemporary) {
      return new Fields({});
    }
    throw failure;
  }
}

function followers(cluster: Fields, state: "current" | "offline"): ReadonlySet<string> {
  return new Set(
    cluster
      .array("replicas")
      .flatMap((replica) => (isJsonObject(replica) ? new Fields(replica) : []))
      .filter((replica) => replica.boolean(state, false))
      .map((replica) => replica.string("name", "")),
  );
}
