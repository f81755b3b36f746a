// Implements the stream catalog of a standalone server: every stream is on this server, and its
// account's files are the only record of it.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { sortedTexts } from "../../base/gradual-sort.ts";
import { goJson } from "../../formats/go-json.ts";
import { GradualList } from "../../formats/gradual-json.ts";
import { collide } from "../../subjects/overlap.ts";
import { isValidSubscription } from "../../subjects/subject.ts";
import {
  type AccountUsage,
  type ApiAccount,
  type ApiContext,
  type ApiStream,
  type DeletionCheck,
  type OnChange,
  type OnStream,
  resultOf,
  type StreamAlternate,
  type StreamCatalog,
  type StreamChange,
  type StreamPage,
  type StreamRestore,
} from "../api/api-context.ts";
import { streamInfoJson } from "../api/stream-info.ts";
import { pageOf } from "../api/stream-lists.ts";
import { apiErrors } from "../api-error.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";

/** Streams whose subjects are compared in one step, which takes less than a millisecond. */
const filterBatchSize = 100;
const dormantReplica =
  "this store has a replica of the stream from a cluster: start the server with its cluster block, or move the stream's directory out of the store and restart";

export class LocalCatalog implements StreamCatalog {
  readonly admin: null = null;
  readonly #context: () => ApiContext;
  readonly #hasDormantReplica: (account: string, stream: string) => boolean;

  /**
   * A server that is started without its cluster block does not open its replicas. A new stream of
   * the same name would write into their files, and is refused.
   */
  constructor(
    context: () => ApiContext,
    hasDormantReplica: (account: string, stream: string) => boolean,
  ) {
    this.#context = context;
    this.#hasDormantReplica = hasDormantReplica;
  }

  create({ account, config, isPedantic }: StreamChange, onDone: OnChange<string>): void {
    if (this.#hasDormantReplica(account.name, config.name)) {
      onDone({ kind: "refused", error: apiErrors.streamCreate(dormantReplica) });
    } else {
      account.createStream(config, isPedantic, this.#withInfo("create", onDone));
    }
  }

  update({ account, config, isPedantic }: StreamChange, onDone: OnChange<string>): void {
    account.updateStream(config, isPedantic, this.#withInfo("update", onDone));
  }

  #withInfo(form: "create" | "update", onDone: OnChange<string>): OnStream {
    return (error, stream) => {
      const info = stream === null ? "" : goJson(streamInfoJson(this.#context(), stream, { form }));
      onDone(resultOf(error, info));
    };
  }

  delete(name: string, stream: string, onDone: OnChange<null>, check?: DeletionCheck): void {
    const account = this.#context().account(name);
    if (account === null) {
      onDone(resultOf(apiErrors.streamNotFound, null));
    } else {
      account.deleteStream(stream, (error) => onDone(resultOf(error, null)), check);
    }
  }

  restore({ account, config }: StreamChange, onReady: OnChange<StreamRestore>): void {
    if (this.#hasDormantReplica(account.name, config.name)) {
      onReady({ kind: "refused", error: apiErrors.streamRestore(dormantReplica) });
    } else {
      account.restoreStream(config, onReady);
    }
  }

  find(account: ApiAccount, stream: string): ApiStream | null {
    return account.stream(stream);
  }

  configs(account: string): readonly StreamConfig[] {
    const streams = [...(this.#context().account(account)?.streams() ?? [])];
    return streams.map(({ access }) => access.config);
  }

  *names(account: ApiAccount, subject: string): Gradual<readonly string[]> {
    const streams = usesIndex(subject) ? account.streamsOn?.(subject) : undefined;
    const configs = streams?.map(({ access }) => access.config) ?? this.configs(account.name);
    const names = yield* namesWithSubject(configs, subject);
    return names.filter((name) => account.stream(name) !== null);
  }

  list(
    account: ApiAccount,
    names: readonly string[],
    limit: number,
    onPage: (page: StreamPage) => void,
  ): void {
    const all = names.map((name) => account.stream(name)).filter((stream) => stream !== null);
    const { online, missing, offline } = pageOf(all, limit, ({ access }) => access.name);
    onPage({
      // The reply is built over several turns, during which a stream may be deleted.
      streams: new GradualList(online, (stream) =>
        account.stream(stream.access.name) === stream
          ? streamInfoJson(this.#context(), stream, { form: "list" })
          : undefined,
      ),
      missing,
      offline,
    });
  }

  usage(account: ApiAccount): AccountUsage {
    return account.usage();
  }

  awaitsConsumerLimits(): boolean {
    return false;
  }

  consumersChanged(): void {
    // No other server has to be notified.
  }

  alternates(): readonly StreamAlternate[] {
    return [];
  }
}

/**
 * Clients look up a subject before they subscribe. A leading wildcard would visit the whole index
 * in one step, so such a search is left to the gradual scan.
 */
export function usesIndex(subject: string): boolean {
  return isValidSubscription(subject) && !/^[*>]/.test(subject);
}

/** The sorted names of the streams whose subjects overlap `subject`; "" selects all. */
export function* namesWithSubject(
  configs: readonly StreamConfig[],
  subject: string,
): Gradual<readonly string[]> {
  const found = subject === "" ? configs.map(({ name }) => name) : [];
  yield* forEachInBatches(subject === "" ? [] : configs, filterBatchSize, ({ name, subjects }) => {
    if (subjects.some((own) => collide(subject, own))) {
      found.push(name);
    }
  });
  return yield* sortedTexts(found);
}
