// Collects the infos for a page of a cluster's stream list. The meta leader requests them in
// batches from the servers that it takes for the streams' leaders. A stream that no batch returns
// gets an ordinary info request, which finds its leader or waits for one.

import type { Gradual } from "../../base/gradual.ts";
import { apiKind } from "../../base/load-cause.ts";
import { Timer } from "../../base/timer.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { EncodedJson, GradualList } from "../../formats/gradual-json.ts";
import type { Timers } from "../../ports/timers.ts";
import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import type { ApiStream, StreamPage } from "../api/api-context.ts";
import { infoTimeoutMillis, requestInfo } from "../api/internal-request.ts";
import type {
  Execution,
  ListOperation,
  RequestDispatch,
  RoutedRequest,
} from "../api/request-dispatch.ts";
import { streamInfoJson } from "../api/stream-info.ts";
import { withoutReplyKeys } from "../asset-level.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { RequestPauses } from "./request-pauses.ts";
import type { RequestRouting } from "./request-routing.ts";

/** The most streams in one batch of a stream list. */
const maxBatchStreams = 64;
/** A batch of a stream list takes no more infos once it has this many characters. */
const maxBatchLength = 256 * 1024;
/**
 * How long a batch of a stream list waits for a stream's writes to become durable, plus two round
 * trips.
 */
const maxDurableWaitMillis = 250;

export interface ClusterListsDeps extends ControlDeps {
  readonly routing: RequestRouting;
  readonly pauses: RequestPauses;
  readonly dispatch: RequestDispatch;
}

export class ClusterLists {
  readonly #deps: ClusterListsDeps;

  constructor(deps: ClusterListsDeps) {
    this.#deps = deps;
  }

  // --- on the meta leader

  collect(account: string, names: readonly string[], onPage: (page: StreamPage) => void): void {
    const { meta, routing, timers } = this.#deps;
    const infos = new PendingInfos(names, (texts) => onPage(pageOfTexts(names, texts)));
    const byLeader = new Map<PeerId, string[]>();
    for (const name of names) {
      const placed = meta.state?.find(account, name);
      const leader = this.#batchingLeaderOf(account, name);
      if (leader !== null) {
        byLeader.getOrInsert(leader, []).push(name);
      } else if (placed !== undefined && routing.isOffline(placed)) {
        infos.settle(name, "");
      } else {
        this.#requestOne(account, name, infos);
      }
    }
    for (const [peer, led] of byLeader) {
      for (let from = 0; from < led.length; from += maxBatchStreams) {
        const streams = led.slice(from, from + maxBatchStreams);
        this.#requestBatch(account, { kind: "list", peer, streams }, infos);
      }
    }
    infos.endWithin(timers, infoTimeoutMillis);
  }

  /**
   * The stream's likeliest leader; null if there is none, or if it is down.
   */
  #batchingLeaderOf(account: string, stream: string): PeerId | null {
    const { meta, routing, replicator } = this.#deps;
    const destination = routing.locate({ scope: "show", account, stream }, false);
    if (destination.kind === "here") {
      return replicator.peer;
    }
    const peer = destination.kind === "peers" ? destination.peers[0] : undefined;
    const replica = meta.state?.find(account, stream)?.replicas.find((id) => peerOf(id) === peer);
    return replica !== undefined && replicator.isUp(replica) ? peerOf(replica) : null;
  }

  #requestBatch(account: string, operation: ListOperation, infos: PendingInfos): void {
    const request = { scope: "each", account, stream: "", isReadOnly: true, operation } as const;
    this.#deps.dispatch.send(request, (result) => {
      const lines = result.kind === "reply" ? result.json.split("\n") : [];
      for (const [at, name] of operation.streams.entries()) {
        const text = lines[at] ?? "";
        if (text !== "") {
          infos.settle(name, text);
        } else if (!infos.hasEnded) {
          this.#requestOne(account, name, infos);
        }
      }
    });
  }

  /** See `StreamCatalog.describeRemote`. */
  requestQuietly(account: string, stream: string, onInfo: (info: string) => void): void {
    const peer = this.#batchingLeaderOf(account, stream);
    if (peer !== null) {
      const operation = { kind: "list", peer, streams: [stream] } as const;
      const request = { scope: "each", account, stream: "", isReadOnly: true, operation } as const;
      this.#deps.dispatch.send(request, (result) =>
        onInfo(result.kind === "reply" ? result.json : ""),
      );
    }
  }

  #requestOne(account: string, name: string, infos: PendingInfos): void {
    requestInfo(this.#deps.context(), account, `STREAM.INFO.${name}`, (info) =>
      infos.settle(name, info === null ? "" : goJson(withoutServerMetadata(info))),
    );
  }

  // --- on the streams' leader

  execute({ account, operation }: RoutedRequest<ListOperation>, execution: Execution): void {
    const names = operation.streams.slice(0, maxBatchStreams);
    const infos = new PendingInfos(names, (texts) =>
      execution.finish({ kind: "reply", json: texts.join("\n"), headers: [] }),
    );
    const { work, timers } = this.#deps.context();
    const cause = {
      kind: apiKind("STREAM.LIST"),
      client: timers.scheduler.load.cause.client,
      stream: null,
    };
    timers.scheduler.load.charge(cause, () =>
      work.run("stream list", this.#describe(account, names, infos)),
    );
  }

  *#describe(account: string, names: readonly string[], infos: PendingInfos): Gradual<void> {
    const { context, timers, replicator } = this.#deps;
    let length = 0;
    for (const name of names) {
      const stream = length < maxBatchLength ? this.#servedStream(account, name) : null;
      if (stream === null) {
        infos.settle(name, "");
      } else {
        const text = goJson(streamInfoJson(context(), stream, { form: "list" }));
        length += text.length;
        // As in the reply to an info request, every message that is counted must be durable.
        stream.whenDurable(() => infos.settle(name, text));
      }
      yield;
    }
    infos.endWithin(timers, maxDurableWaitMillis + 2 * replicator.maxDelayMillis);
  }

  /** Returns the stream if this server would reply to its info request now, without an error. */
  #servedStream(account: string, stream: string): ApiStream | null {
    const { context, routing, pauses } = this.#deps;
    const target = { scope: "show", account, stream } as const;
    if (routing.locate(target, false).kind !== "here" || pauses.isPaused(target)) {
      return null;
    }
    const owner = context().account(account);
    const found =
      owner?.isEnabled && !owner.recovery ? context().catalog.find(owner, stream) : null;
    return found?.offlineReason === "" ? found : null;
  }
}

/**
 * Waits for the JSON text of each stream's info, and reports the texts once, in the order of the
 * names. "" is a missing info.
 */
class PendingInfos {
  hasEnded = false;
  readonly #names: readonly string[];
  readonly #onEnd: (texts: readonly string[]) => void;
  readonly #texts: Map<string, string> = new Map();
  readonly #timer = new Timer();

  constructor(names: readonly string[], onEnd: (texts: readonly string[]) => void) {
    this.#names = names;
    this.#onEnd = onEnd;
  }

  settle(name: string, text: string): void {
    this.#texts.set(name, text);
    if (this.#texts.size === this.#names.length) {
      this.#end();
    }
  }

  endWithin(timers: Timers, millis: number): void {
    if (this.#texts.size === this.#names.length) {
      this.#end();
    } else {
      this.#timer.ensure(timers, millis, () => this.#end());
    }
  }

  #end(): void {
    if (!this.hasEnded) {
      this.hasEnded = true;
      this.#timer.close();
      this.#onEnd(this.#names.map((name) => this.#texts.get(name) ?? ""));
    }
  }
}

function pageOfTexts(names: readonly string[], texts: readonly string[]): StreamPage {
  return {
    streams: new GradualList(texts, (text) => (text === "" ? undefined : new EncodedJson(text))),
    missing: names.filter((_, at) => texts[at] === ""),
    offline: {},
  };
}

/**
 * A list omits the metadata that an info adds about the server, and the status of tiered storage.
 */
function withoutServerMetadata(info: Readonly<Record<string, unknown>>): object {
  const config = info["config"] as { readonly metadata?: Readonly<Record<string, string>> };
  return {
    ...info,
    config: { ...config, metadata: omitEmpty(withoutReplyKeys(config.metadata ?? {})) },
    tiered_storage: undefined,
  };
}
