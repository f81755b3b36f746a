// A replica of a stream as its account has it: among the others, and in the hands of a group.

import { assert } from "../../base/assert.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import { ReplicatedStream } from "../cluster/replicated-stream.ts";
import type { StreamPlace } from "../store/stores.ts";
import type { StreamDescription } from "../stream/config/stream-config-json.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountDeps } from "./account-deps.ts";
import type { AccountStream } from "./account-stream.ts";
import { LedConsumers } from "./led-consumers.ts";

export interface ReplicaToHost {
  readonly description: StreamDescription;
  /** Where its files are: a replica has its own, whatever its stream is called. */
  readonly files: StreamPlace;
  /** They are to be described next, as the stream is now. */
  readonly isNew: boolean;
  readonly openFile: (content: () => Uint8Array) => ReplacedFile;
  /** It leads from now on, and takes messages at the end of this turn. */
  readonly onLead: () => void;
  /** Consumers did something in this turn. */
  readonly onTurnEnded: () => void;
  readonly onHalted: (reason: string) => void;
  readonly copyBytes: CopyBytes;
}

export interface HostedReplica {
  readonly hosted: AccountStream;
  readonly replicated: ReplicatedStream;
}

/** Throws when its store cannot be opened. */
export function hostReplica(
  assets: AccountAssets,
  deps: AccountDeps,
  { description, files, isNew, openFile, onLead, onTurnEnded, onHalted, copyBytes }: ReplicaToHost,
): HostedReplica {
  const { config, createdNanos } = description;
  const { storage, compression, firstSequence } = config;
  // What is replicated is on disk in the journal anyway: replicas of memory streams survive a restart, too, and what is written here
  // is synced when the journal is to let go of it.
  const store = deps.stores.openMessages(files, {
    storage: "file",
    cost: storage,
    compression,
    isAsync: true,
    isRetold: true,
    isNew,
    firstSequence: Math.max(firstSequence, 1),
  });
  const made: { hosted: AccountStream | null } = { hosted: null };
  const consumers = new LedConsumers({
    make: (log) => {
      assert(made.hosted !== null, "a replica cannot become leader without its stream");
      return made.hosted.consumersWith(log);
    },
    onTurnEnded,
  });
  const replicated = new ReplicatedStream({
    makeStream: (makeCommitter) => {
      made.hosted = assets.host.open(description, store, { makeCommitter, consumers, files });
      assert(made.hosted.stream !== null, "the stream is unexpectedly offline");
      return made.hosted.stream;
    },
    createdNanos,
    clock: {
      get now(): number {
        return deps.clock.monotonicMillis();
      },
      get wallMillis(): number {
        return deps.clock.wallMillis();
      },
    },
    consumers: {
      lead: (replica, log) => {
        made.hosted?.forgetUpdate();
        consumers.lead(replica, log);
        onLead();
      },
      stopLeading: () => consumers.stopLeading(),
    },
    openFile,
    onHalted,
    copyBytes,
  });
  consumers.replica = replicated.replica;
  assert(made.hosted !== null, "the stream was not created");
  return { hosted: made.hosted, replicated };
}
