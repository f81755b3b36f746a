// Sets aside the files of a replica whose data does not belong to its group's log. The replica then
// starts again empty, and copies the stream from its leader. After a crash between two steps, the
// contradiction is found again, or the replica fetches a snapshot.

import { failureOf } from "../../../base/server-error.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { MetaStream } from "../../meta-group/meta-entry.ts";
import { filesOf, replicasDirectory } from "./replica-opening.ts";
import type { Replica, ReplicaRegistry } from "./replica-registry.ts";

/** If the replica has a group, that must have halted. */
export async function rebuild(
  registry: ReplicaRegistry,
  replica: Replica,
  local: AccountStream,
  { group: name, initialMembers }: MetaStream,
): Promise<void> {
  const { replicator, meta } = registry.deps.service();
  const group = replicator.group(name);
  const aside = meta.divergedData.newDirectoryOf(replica.id, name);
  replica.state = { kind: "opening" };
  await replica.account.host.close(local, "leadership");
  if (registry.isStopped) {
    return;
  }
  const failure = await moveFiles(registry, replica, aside);
  if (registry.isStopped) {
    return;
  }
  if (failure !== null) {
    registry.fail(replica, `its diverged data cannot be set aside: ${failure}`);
    return;
  }
  if (group !== undefined) {
    replicator.discardLog(group, initialMembers);
    meta.state?.changed.add(name);
  }
  const { account, stream } = replica.location;
  meta.divergedData.report({
    subject: `stream '${account} > ${stream}'`,
    account,
    directory: aside,
  });
  registry.settle(replica, null);
}

/** Returns null, or the reason for a failure. */
async function moveFiles(
  { deps: { storage, directory, accountDeps, markers } }: ReplicaRegistry,
  { id }: Replica,
  aside: string,
): Promise<string | null> {
  const { disk } = storage;
  const files = markers.locationOf(id) ?? filesOf(id);
  const failure = await new Promise<string | null>((done) =>
    accountDeps.stores.setAside(files, `${aside}/jetstream`, done),
  );
  if (failure !== null) {
    return failure;
  }
  markers.forget(files);
  const progress = `${directory}/${replicasDirectory}/${id}`;
  const moveProgress = (): void => {
    if (disk.exists(progress)) {
      disk.rename(progress, `${aside}/progress`);
      disk.syncDirectoryNow(`${directory}/${replicasDirectory}`);
    }
  };
  return failureOf(moveProgress)?.message ?? null;
}
