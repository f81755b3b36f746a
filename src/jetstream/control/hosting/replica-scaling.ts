// Converts a local replica between its two forms: promotion gives an unreplicated stream a Raft
// group, and demotion takes the group from a stream that has one replica left.

import type { AccountStream } from "../../assets/account-stream.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import { entriesOf } from "../../replica/log/consumer-recorder.ts";
import { EntryWriter, originEntries } from "../../replica/log/entry-writer.ts";
import { progressOf } from "../../replica/replica-progress.ts";
import { StreamSnapshot } from "../../replica/snapshot/stream-snapshot.ts";
import { writeConsumers } from "../../replica/written-consumers.ts";
import type { OnDone } from "../../store/stores.ts";
import { descriptionOf } from "../cluster-streams.ts";
import {
  openReplicated,
  progressFile,
  reopenStandalone,
  savedProgress,
} from "./replica-opening.ts";
import type { Replica, ReplicaRegistry, Replicated } from "./replica-registry.ts";

/** The log index of the state with which a promoted stream starts its group. */
const firstIndex = 1;

/** The stream's present state becomes the first entry of its group. */
export async function promote(
  registry: ReplicaRegistry,
  replica: Replica,
  local: AccountStream,
  stream: MetaStream,
): Promise<void> {
  const { id, account, location } = replica;
  replica.state = { kind: "promoting" };
  registry.stopAndHold(id, local);
  local.stream?.suspendRetention();
  await local.consumerSet.stopForScaling();
  const consumers = await registry.overTurns(entriesOf(local.consumerSet.running.logged));
  if (stream.isInMemory) {
    account.host.unlist(local);
    // The new replica is empty. It must be open now however slow the host is, or the messages would
    // be lost.
    const opened = openReplicated(registry, id, account, stream, true);
    const isCopied = opened !== null && (await copy(registry, local, consumers, opened));
    await account.host.close(local, "leadership");
    if (opened !== null && !isCopied) {
      await account.host.close(opened.local, "leadership");
    }
    if (isCopied) {
      registry.settle(replica, opened);
    } else {
      registry.fail(replica, "its messages cannot be copied to disk");
    }
    return;
  }
  const origins = local.stream === null ? [] : originEntries(local.stream);
  const entries = [...origins, ...consumers];
  const { lastSequence } = local.access.store.state;
  const { config, createdNanos } = descriptionOf(stream) ?? local.access;
  const configuration = new EntryWriter(createdNanos).write({ kind: "configure", config });
  const position = { index: firstIndex, stored: firstIndex, lastSequence };
  const progress = progressOf({ ...position, configuration, entries });
  let failure = await completion((done) =>
    progressFile(registry, id, () => progress).replace(done),
  );
  await account.host.close(local, "leadership");
  // From here on the files are only valid together with the log.
  failure ??= await completion((done) =>
    registry.deps.markers.write(location, { id, isShared: true }, done),
  );
  if (failure === null) {
    registry.settle(replica, null);
  } else {
    registry.logError(location, failure);
    reopenStandalone(registry, replica);
  }
}

/** The replica of a memory stream has a store of its own, which may be in files. */
function copy(
  registry: ReplicaRegistry,
  { stream }: AccountStream,
  consumers: readonly Uint8Array[],
  { replicated }: Replicated,
): Promise<boolean> {
  const target = replicated.receiveSnapshot(firstIndex);
  const snapshot = stream && new StreamSnapshot(stream, consumers);
  return new Promise((resolve) => {
    registry.deps.accountDeps.longWork.add("scaling", () => {
      const piece = snapshot?.next() ?? null;
      if (piece === null) {
        target.finish(resolve);
      } else {
        target.add(piece);
      }
      return piece !== null;
    });
  });
}

export async function demote(
  registry: ReplicaRegistry,
  replica: Replica,
  { local, replicated }: Replicated,
  onReady: () => void,
): Promise<void> {
  const state = { kind: "demoting", local, replicated } as const;
  replica.state = state;
  registry.stopAndHold(replica.id, local);
  local.stream?.suspendRetention();
  await local.consumerSet.stopForScaling();
  await replicated.settle();
  if (replica.state === state) {
    replica.state = { kind: "opening" };
    await replica.account.host.close(local, "leadership");
    onReady();
    registry.settle(replica, null);
  }
}

/**
 * The second half of a demotion, which also runs after a crash: each consumer gets its own state
 * files.
 */
export async function openDemoted(
  registry: ReplicaRegistry,
  replica: Replica,
  { description }: MetaStream,
): Promise<void> {
  const { id, location } = replica;
  const { accountDeps, markers } = registry.deps;
  const { stores } = accountDeps;
  const progress = savedProgress(registry, id);
  const failure =
    progress === null
      ? "the state of its consumers cannot be read"
      : ((await writeConsumers(stores, location, progress.entries, registry.overTurns)) ??
        // The directory may lack the last update, and older limits would remove messages.
        (await completion((done) => stores.describeStream(location, description, done))) ??
        (await completion((done) => markers.write(location, { id, isShared: false }, done))));
  if (failure === null) {
    reopenStandalone(registry, replica);
  } else {
    registry.fail(replica, failure);
  }
}

function completion(begin: (done: OnDone) => void): Promise<string | null> {
  return new Promise(begin);
}
