// Finds or creates the MQTT streams of one account. Once they are open, it notices when they have
// been deleted or replaced, and adds replicas as the cluster grows.

import type { StreamClient } from "../store/stream-client.ts";
import { growStreams, type OpenedStreams, openStreams } from "../store/streams.ts";
import { type MqttDeps, uniqueId } from "./mqtt-deps.ts";

/** The streams are looked up again at most this often while JetStream does not reply. */
const verifyMillis = 1000;

export interface LookupListener {
  lacksJetStream(): boolean;
  /** Called at most once. */
  onOpened(logId: string): void;
  /** The account has no JetStream. */
  onDisabled(): void;
  onFailed(reason: string, isTemporary: boolean): void;
  /** The open streams have been deleted or replaced. */
  onReplaced(): void;
}

export class StreamLookup {
  readonly #deps: MqttDeps;
  readonly #streams: StreamClient;
  readonly #listener: LookupListener;
  /** "" until the streams have been found. */
  #logId = "";
  #isLookingUp = false;
  #grownReplicas = 1;

  constructor(deps: MqttDeps, streams: StreamClient, listener: LookupListener) {
    this.#deps = deps;
    this.#streams = streams;
    this.#listener = listener;
  }

  /** Finds or creates the streams. Once they are open, it checks that they are still the same. */
  open(): void {
    if (!this.#isLookingUp) {
      this.#isLookingUp = true;
      const request = {
        streams: this.#streams,
        replicas: this.#deps.replicas(),
        mayGrow: this.#deps.isLinked && this.#deps.options().streamReplicas <= 0,
        newLogId: uniqueId(this.#deps).slice(0, 12),
      };
      this.#streams.soon(() =>
        openStreams(request, (result) => this.#streams.soon(() => this.#onStreams(result))),
      );
    }
  }

  /** The streams may have been created before all servers had joined the cluster. */
  grow(): void {
    const [replicas = 0, fallback] = this.#deps.replicas();
    if (fallback === undefined && replicas > this.#grownReplicas) {
      this.#grownReplicas = replicas;
      growStreams(this.#streams, replicas, this.#deps.options().streamReplicas <= 0, () => {
        this.#grownReplicas = 1;
      });
    }
  }

  #onStreams(result: OpenedStreams): void {
    if (this.#logId !== "") {
      this.#verify(result);
      return;
    }
    this.#isLookingUp = false;
    if (result.kind === "open") {
      this.#logId = result.logId;
      this.#listener.onOpened(result.logId);
    } else if (result.kind === "disabled" || this.#listener.lacksJetStream()) {
      this.#listener.onDisabled();
    } else {
      this.#listener.onFailed(result.reason, result.isTemporary);
    }
  }

  #verify(result: OpenedStreams): void {
    if (result.kind === "disabled" || (result.kind === "open" && result.logId !== this.#logId)) {
      this.#listener.onReplaced();
      return;
    }
    this.#streams.after(verifyMillis, () => {
      this.#isLookingUp = false;
    });
  }
}
