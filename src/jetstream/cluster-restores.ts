// Backups that are restored in a cluster. Whoever decides for all takes one in as a server alone does; when the stream is whole the
// others hear of it, and it gets the place and the replicas that were asked for. Until then it is nobody's, so that a failure leaves nothing.

import { Fields, parseJsonObject } from "../base/decode.ts";
import { goJson } from "../base/go-json.ts";
import type { Result } from "../base/result.ts";
import { requestInfoHeader } from "../broker/imports/request-info.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Timers } from "../ports/timers.ts";
import { headerBlock } from "../protocol/headers.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import type { OnRestore } from "./account/account-restores.ts";
import type { AccountStream } from "./account/account-stream.ts";
import type { AccountClient } from "./account-client.ts";
import type { OnStream } from "./api/api-context.ts";
import type { RestoredConsumer, StreamRestore } from "./api/backup/stream-restore.ts";
import { type ApiError, apiErrors } from "./api-error.ts";
import type { MessageStore } from "./store/message-store.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import { streamConfigJson } from "./stream/config/stream-config-json.ts";
import type { NearClusters } from "./stream-placement.ts";

const answerMillis = 5000;
const againMillis = 100;
/** For the others to know it, and to give it its replicas. */
const triesMost = 50;
const decoder: TextDecoder = new TextDecoder();

export interface ClusterRestoresDeps {
  readonly timers: Timers;
  readonly systemClient: AccountClient;
  readonly serverName: string;
  readonly account: (name: string) => AccountAssets | null;
  /** The cluster that would have such a stream, for who asks from near these. */
  readonly clusterFor: (config: StreamConfig, near: NearClusters) => Result<string, ApiError>;
  /** Nothing is left here of a stream that was called so. */
  readonly isFree: (account: string, stream: string) => boolean;
  /** It is among those of this server from now on, and the others will hear of it. */
  readonly adopt: (account: AccountAssets, hosted: AccountStream) => void;
}

export class ClusterRestores {
  readonly #deps: ClusterRestoresDeps;
  /** By account and name, with a space between. */
  readonly #names: Map<string, StreamConfig> = new Map();

  constructor(deps: ClusterRestoresDeps) {
    this.#deps = deps;
  }

  isUnderWay(account: string, stream: string): boolean {
    return this.#names.has(`${account} ${stream}`);
  }

  /** The streams that are being restored count against the account's limits and subjects. */
  configs(account: string): readonly StreamConfig[] {
    return [...this.#names].flatMap(([key, config]) =>
      key === `${account} ${config.name}` ? config : [],
    );
  }

  /** `config` is validated, and no other stream has its name. */
  begin(name: string, config: StreamConfig, near: NearClusters, onReady: OnRestore): void {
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
    this.#whenFree(name, config.name, triesMost, restore);
  }

  #whenFree(account: string, stream: string, triesLeft: number, go: () => void): void {
    const { timers, isFree } = this.#deps;
    if (triesLeft === 0 || isFree(account, stream)) {
      go();
    } else {
      timers.after(againMillis, () => this.#whenFree(account, stream, triesLeft - 1, go));
    }
  }

  #restore(
    account: AccountAssets,
    config: StreamConfig,
    cluster: string,
    onReady: OnRestore,
  ): void {
    const key = `${account.name} ${config.name}`;
    account.restoreReplica(config, (result) => {
      if (result.kind !== "done") {
        this.#names.delete(key);
        onReady(result);
        return;
      }
      const onEnd = (): void => {
        this.#names.delete(key);
      };
      const { timers, systemClient, serverName, adopt } = this.#deps;
      const deps = {
        timers,
        systemClient,
        serverName,
        adopt,
        account,
        wanted: config,
        cluster,
        onEnd,
      };
      onReady({ kind: "done", value: new ClusterRestore(result.value, deps) });
    });
  }
}

interface ClusterRestoreDeps
  extends Pick<ClusterRestoresDeps, "timers" | "systemClient" | "serverName" | "adopt"> {
  readonly account: AccountAssets;
  readonly wanted: StreamConfig;
  /** Where it is to be, also if its configuration does not say so. */
  readonly cluster: string;
  readonly onEnd: () => void;
}

class ClusterRestore implements StreamRestore {
  readonly #restore: StreamRestore;
  readonly #deps: ClusterRestoreDeps;

  constructor(restore: StreamRestore, deps: ClusterRestoreDeps) {
    this.#restore = restore;
    this.#deps = deps;
  }

  get config(): StreamConfig {
    return this.#restore.config;
  }

  get store(): MessageStore {
    return this.#restore.store;
  }

  get maxPayload(): number {
    return this.#restore.maxPayload;
  }

  get createdNanos(): bigint | null {
    return this.#restore.createdNanos;
  }

  set createdNanos(nanos: bigint | null) {
    this.#restore.createdNanos = nanos;
  }

  addConsumer(consumer: RestoredConsumer): void {
    this.#restore.addConsumer(consumer);
  }

  refusal(): ApiError | null {
    return this.#restore.refusal();
  }

  sha256(bytes: Uint8Array): Uint8Array {
    return this.#restore.sha256(bytes);
  }

  abandon(): void {
    this.#restore.abandon();
    this.#deps.onEnd();
  }

  finish(onDone: OnStream): void {
    const { account, wanted, adopt, onEnd } = this.#deps;
    this.#restore.finish((failure) => {
      const hosted = account.stream(wanted.name);
      if (failure === null && hosted !== null) {
        adopt(account, hosted);
        this.#settle(this.#placed, triesMost, onDone);
      } else {
        onEnd();
        onDone(failure ?? apiErrors.streamNotFound, null);
      }
    });
  }

  get #placed(): StreamConfig {
    const { wanted, cluster } = this.#deps;
    const { placement } = wanted;
    return { ...wanted, placement: { preferred: "", tags: [], ...placement, cluster } };
  }

  /** Whoever decides by now gives it its place; then it becomes what was asked for, and stays there. */
  #settle(config: StreamConfig, triesLeft: number, onDone: OnStream): void {
    const { account, wanted, timers, onEnd } = this.#deps;
    const body = goJson(streamConfigJson(config));
    this.#ask("UPDATE", body, (failure) => {
      const hosted = account.stream(wanted.name);
      if (failure === null && config !== wanted) {
        this.#settle(wanted, triesMost, onDone);
      } else if (failure === null) {
        onEnd();
        onDone(null, hosted);
      } else if (triesLeft > 0 && failure.errCode === apiErrors.streamNotFound.errCode) {
        timers.after(againMillis, () => this.#settle(config, triesLeft - 1, onDone));
      } else {
        this.#ask("DELETE", "", () => {
          onEnd();
          onDone(failure, null);
        });
      }
    });
  }

  #ask(verb: string, body: string, onDone: (failure: ApiError | null) => void): void {
    const { account, wanted, systemClient, serverName } = this.#deps;
    // As a server asks for a client of its own.
    const asker = headerBlock([
      [requestInfoHeader, goJson({ acc: account.name, server: serverName })],
    ]);
    const subject = `$JS.API.STREAM.${verb}.${wanted.name}`;
    const take = (reply: PassingMessage | null): void => onDone(failureIn(reply));
    systemClient.request(subject, body, answerMillis, take, asker);
  }
}

function failureIn(reply: PassingMessage | null): ApiError | null {
  const answer = reply === null ? null : parseJsonObject(decoder.decode(reply.body));
  if (!answer?.ok) {
    return apiErrors.clusterNotAvail;
  }
  const error = new Fields(answer.value).object("error");
  if (error === null) {
    return null;
  }
  const fields = new Fields(error);
  const failure = {
    code: fields.integer("code", 0),
    errCode: fields.integer("err_code", 0),
    description: fields.string("description", ""),
  };
  return fields.problem === null ? failure : apiErrors.clusterNotAvail;
}
