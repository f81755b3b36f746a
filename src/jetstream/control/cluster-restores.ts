// Restores backups in a cluster. The meta leader places the stream like a new one, and passes the
// request to the server of its first replica. That server restores one replica as a standalone
// server would, reports the stream to the meta group, and then updates it to the requested
// placement and replica count. A failure at any point leaves nothing behind.

import { Timer } from "../../base/timer.ts";
import { goJson } from "../../formats/go-json.ts";
import { decodeText } from "../../formats/json-kinds.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import type {
  OnApiDone,
  OnChange,
  OnStream,
  RestorePlacement,
  RestoreRelay,
  StreamRestore,
} from "../api/api-context.ts";
import { errorIn, objectIn, requestApi } from "../api/internal-request.ts";
import type { RequestDispatch } from "../api/request-dispatch.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { AccountAssets } from "../assets/account-assets.ts";
import type { AccountStream } from "../assets/account-stream.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { streamConfigJson, streamConfigKind } from "../stream/config/stream-config-json.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { NearClusters, StreamPlacement } from "./stream-placement.ts";

/** Followed by the meta leader's peer id. The receiving server reports there while it restores. */
const reportPrefix = "$MIDGE.API.RESTORE.";
const reportMillis = 1000;
/** The meta leader frees the name after this long without a report. */
const silenceMillis = 5000;
const replyTimeoutMillis = 5000;
const retryMillis = 100;
/**
 * How often a restore retries while it waits for the name to be free, or for the meta group to
 * learn of the stream and update it.
 */
const maxAttempts = 50;
/** An update without a reply may have been applied, but repeating it changes nothing. */
const temporaryErrors: ReadonlySet<number> = new Set([
  apiErrors.streamNotFound.errCode,
  apiErrors.clusterNotAvail.errCode,
]);
/** Another server may have the space. */
const spaceErrors: ReadonlySet<number | undefined> = new Set([
  apiErrors.memoryResourcesExceeded.errCode,
  apiErrors.storageResourcesExceeded.errCode,
]);

export interface ClusterRestoresDeps extends ControlDeps {
  readonly placement: Pick<StreamPlacement, "reserve">;
  readonly dispatch: RequestDispatch;
  /** Whether this server has no stream of this name and no files left of one. */
  readonly isFree: (account: string, stream: string) => boolean;
  /**
   * Adds the restored stream to this server's replicas, from where it is reported to the meta
   * leader.
   */
  readonly adopt: (account: AccountAssets, local: AccountStream) => void;
}

export interface RestoreRequest {
  readonly account: string;
  /** It is validated, and no other stream has its name. */
  readonly config: StreamConfig;
  readonly near: NearClusters;
  /** Without it, the restore runs on this server. */
  readonly relay: RestoreRelay | undefined;
}

/** A restore that this server has placed as the meta leader. */
interface PlacedRestore {
  readonly config: StreamConfig;
  readonly peer: PeerId;
  readonly reservation: Disposable;
  readonly silence: Timer;
}

/** The servers that were asked in vain, and the first reply that one of them had no space. */
interface Attempts {
  readonly excluded: readonly PeerId[];
  readonly refusal: ApiError | null;
}

export class ClusterRestores implements Disposable {
  readonly #deps: ClusterRestoresDeps;
  /** Keyed by account and name, separated by a space. */
  readonly #placed: Map<string, PlacedRestore> = new Map();
  /** The timers of the reports about the restores that this server receives. */
  readonly #reports: Set<Disposable> = new Set();
  readonly #subscription: Disposable;

  constructor(deps: ClusterRestoresDeps) {
    this.#deps = deps;
    this.#subscription = deps.systemClient.subscribe(reportPrefix + deps.replicator.peer, {
      deliver: (message) => this.#onReport(message.bodyText()),
    });
  }

  [Symbol.dispose](): void {
    this.#subscription[Symbol.dispose]();
    for (const timer of this.#reports) {
      timer[Symbol.dispose]();
    }
    for (const key of this.#placed.keys()) {
      this.#release(key);
    }
  }

  // --- on the meta leader

  isRestoring(account: string, stream: string): boolean {
    return this.#placed.has(`${account} ${stream}`);
  }

  /** The streams that are being restored count against the account's limits and subjects. */
  configs(account: string): readonly StreamConfig[] {
    return [...this.#placed].flatMap(([key, { config }]) =>
      key === `${account} ${config.name}` ? config : [],
    );
  }

  begin(
    request: RestoreRequest,
    onReady: OnChange<StreamRestore>,
    { excluded, refusal }: Attempts = { excluded: [], refusal: null },
  ): void {
    const { placement, dispatch, replicator } = this.#deps;
    const { account, config, near, relay } = request;
    const key = `${account} ${config.name}`;
    let chosen = placement.reserve(account, config, near, excluded);
    // A server that is starting, stopping or down does not take the request. If no other server
    // remains, this one receives the backup.
    const isLocal = relay === undefined || (!chosen.ok && excluded.length > 0 && refusal === null);
    if (isLocal && !chosen.ok) {
      chosen = placement.reserve(account, config, near, []);
    }
    if (!chosen.ok) {
      onReady({ kind: "refused", error: refusal ?? chosen.refusal });
      return;
    }
    const { cluster } = chosen.value;
    const peer = isLocal ? replicator.peer : chosen.value.peer;
    const restore = { config, peer, reservation: chosen.value, silence: new Timer() };
    this.#placed.set(key, restore);
    const placed = {
      peer,
      metaLeader: replicator.peer,
      cluster,
      config: goJson(streamConfigJson(config)),
    };
    if (isLocal) {
      this.receive(account, placed, onReady);
      return;
    }
    const operation = { ...relay.request, kind: "api", isRelayed: true, placed } as const;
    const routed = { scope: "meta", account, stream: config.name, isReadOnly: false } as const;
    dispatch.send({ ...routed, operation }, (result) => {
      const error = result.kind === "reply" ? errorIn(objectIn(result.json)) : null;
      const state = result.kind === "reply" && error === null ? "running" : "ended";
      if (this.#placed.get(key) === restore) {
        this.#onReport(`${state} ${peer} ${key}`);
      }
      if (result.kind === "reply" && !spaceErrors.has(error?.errCode)) {
        relay.onReply(result.json);
        onReady({ kind: "none" });
      } else {
        const attempts = { excluded: [...excluded, peer], refusal: refusal ?? error };
        this.begin({ ...request, near: [cluster] }, onReady, attempts);
      }
    });
  }

  /** A report has the state, the reporting server and the key, separated by spaces. */
  #onReport(text: string): void {
    const [state, peer, ...names] = text.split(" ");
    const key = names.join(" ");
    const restore = this.#placed.get(key);
    if (restore === undefined || restore.peer !== peer) {
      return;
    }
    if (state === "running") {
      restore.silence.start(this.#deps.timers, silenceMillis, () => this.#release(key));
    } else {
      this.#release(key);
    }
  }

  #release(key: string): void {
    const restore = this.#placed.get(key);
    this.#placed.delete(key);
    restore?.silence.close();
    restore?.reservation[Symbol.dispose]();
  }

  // --- on the server that receives the backup

  receive(name: string, placed: RestorePlacement, onReady: OnChange<StreamRestore>): void {
    const { systemClient, timers, replicator } = this.#deps;
    const account = this.#deps.account(name);
    const config = decodeText(placed.config, streamConfigKind);
    if (!config.ok) {
      onReady({ kind: "refused", error: apiErrors.invalidJson(config.refusal) });
      return;
    }
    const report = (state: string): void => {
      const text = `${state} ${replicator.peer} ${name} ${config.value.name}`;
      if (placed.metaLeader === replicator.peer) {
        this.#onReport(text);
      } else {
        systemClient.publish(reportPrefix + placed.metaLeader, text);
      }
    };
    const timer = timers.every(reportMillis, () => report("running"));
    this.#reports.add(timer);
    const release = (): void => {
      timer[Symbol.dispose]();
      if (this.#reports.delete(timer)) {
        report("ended");
      }
    };
    if (account === null) {
      release();
      onReady({ kind: "refused", error: apiErrors.notEnabledForAccount });
      return;
    }
    this.#whenFree(name, config.value.name, maxAttempts, () =>
      this.#restore(account, config.value, placed.cluster, release, onReady),
    );
  }

  #whenFree(account: string, stream: string, triesLeft: number, go: () => void): void {
    const { timers, isFree } = this.#deps;
    if (triesLeft === 0 || isFree(account, stream)) {
      go();
    } else {
      timers.after(retryMillis, () => this.#whenFree(account, stream, triesLeft - 1, go));
    }
  }

  #restore(
    account: AccountAssets,
    wanted: StreamConfig,
    cluster: string,
    release: () => void,
    onReady: OnChange<StreamRestore>,
  ): void {
    const complete = (local: AccountStream, onDone: OnStream): void => {
      // The first update keeps it in the chosen cluster, or moves it there.
      const placed = {
        ...wanted,
        placement: { preferred: "", tags: [], ...wanted.placement, cluster },
      };
      this.#deps.adopt(account, local);
      this.#update(account.name, [placed, wanted], maxAttempts, (error) => {
        release();
        onDone(error, error === null ? account.stream(wanted.name) : null);
      });
    };
    const onBegun: OnChange<StreamRestore> = (result) => {
      if (result.kind !== "done") {
        release();
      }
      onReady(result);
    };
    const onEnd = (isRestored: boolean): void => (isRestored ? undefined : release());
    account.restoreStream(wanted, onBegun, { tierReplicas: wanted.replicas, onEnd, complete });
  }

  /**
   * Goes through the API, because the meta leader may have changed. Deletes the stream if an update
   * fails.
   */
  #update(
    account: string,
    configs: readonly StreamConfig[],
    triesLeft: number,
    onDone: OnApiDone,
  ): void {
    const [config, ...rest] = configs;
    if (config === undefined) {
      onDone(null);
      return;
    }
    this.#request(account, `UPDATE.${config.name}`, goJson(streamConfigJson(config)), (error) => {
      if (error === null) {
        this.#update(account, rest, maxAttempts, onDone);
      } else if (triesLeft > 0 && temporaryErrors.has(error.errCode)) {
        this.#deps.timers.after(retryMillis, () =>
          this.#update(account, configs, triesLeft - 1, onDone),
        );
      } else {
        this.#request(account, `DELETE.${config.name}`, "", () => onDone(error));
      }
    });
  }

  #request(account: string, subject: string, body: string, onDone: OnApiDone): void {
    const request = {
      account,
      subject: `STREAM.${subject}`,
      body,
      timeoutMillis: replyTimeoutMillis,
    };
    requestApi(this.#deps, request, (reply) => onDone(errorIn(reply)));
  }
}
