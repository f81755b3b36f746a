// Restores backups in a cluster. The meta leader restores one replica as a standalone server would,
// reports the stream to the meta group, and then updates it to the requested placement and replica
// count. A failure at any point leaves nothing behind.

import type { Result } from "../../base/result.ts";
import { goJson } from "../../formats/go-json.ts";
import type { OnApiDone, OnChange, OnStream, StreamRestore } from "../api/api-context.ts";
import { errorIn, requestApi } from "../api/internal-request.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { AccountAssets } from "../assets/account-assets.ts";
import type { AccountStream } from "../assets/account-stream.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { streamConfigJson } from "../stream/config/stream-config-json.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { NearClusters } from "./stream-placement.ts";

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

export interface ClusterRestoresDeps extends ControlDeps {
  /** Chooses the cluster for a stream with this configuration, preferring the `near` clusters. */
  readonly clusterFor: (config: StreamConfig, near: NearClusters) => Result<string, ApiError>;
  /** Whether this server has no stream of this name and no files left of one. */
  readonly isFree: (account: string, stream: string) => boolean;
  /**
   * Adds the restored stream to this server's replicas, from where it is reported to the meta
   * leader.
   */
  readonly adopt: (account: AccountAssets, local: AccountStream) => void;
}

export class ClusterRestores {
  readonly #deps: ClusterRestoresDeps;
  /** The streams being restored, keyed by account and name separated by a space. */
  readonly #names: Map<string, StreamConfig> = new Map();

  constructor(deps: ClusterRestoresDeps) {
    this.#deps = deps;
  }

  isRestoring(account: string, stream: string): boolean {
    return this.#names.has(`${account} ${stream}`);
  }

  /** The streams that are being restored count against the account's limits and subjects. */
  configs(account: string): readonly StreamConfig[] {
    return [...this.#names].flatMap(([key, config]) =>
      key === `${account} ${config.name}` ? config : [],
    );
  }

  /** `config` is validated, and no other stream has its name. */
  begin(
    name: string,
    config: StreamConfig,
    near: NearClusters,
    onReady: OnChange<StreamRestore>,
  ): void {
    const account = this.#deps.account(name);
    const cluster = this.#deps.clusterFor(config, near);
    if (!cluster.ok || account === null) {
      onReady({
        kind: "refused",
        error: cluster.ok ? apiErrors.notEnabledForAccount : cluster.refusal,
      });
      return;
    }
    this.#names.set(`${name} ${config.name}`, config);
    const restore = (): void => this.#restore(account, config, cluster.value, onReady);
    this.#whenFree(name, config.name, maxAttempts, restore);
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
    onReady: OnChange<StreamRestore>,
  ): void {
    const release = (): boolean => this.#names.delete(`${account.name} ${wanted.name}`);
    const complete = (local: AccountStream, onDone: OnStream): void => {
      // The first update moves it to the chosen cluster, where it stays after the second one.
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
    const onEnd = (isRestored: boolean): boolean => isRestored || release();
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
