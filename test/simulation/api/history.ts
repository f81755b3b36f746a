// Generates a history of API calls and traffic from a seed, in chapters between which servers may
// be disturbed. Clients use stream A and its consumers. Stream C collects republished messages and
// dead letters, and stream B mirrors or sources C.

import { SimulatedRandom } from "../host/simulated-random.ts";
import type { Json, Publish, RequestStep, Step } from "./api-script.ts";
import {
  type ConsumerKind,
  consumerSettings,
  followerSettings,
  hourNanos,
  type Scope,
  type Setting,
  shortMillis,
  streamLimits,
  streamSettings,
  windowNanos,
} from "./settings.ts";

const chapterCount = 4;
const stepsPerChapter = 7;
/** An idle replica compacts its log only if it is larger than 16 KiB. */
const largeBodyBytes = 17_000;
const consumerKinds: Readonly<Record<string, ConsumerKind>> = {
  x: "pull",
  y: "pull",
  z: "push",
  w: "unread",
};

export type HistoryStep =
  | Step
  /** Creates or updates stream B, whose state is compared only after it has caught up. */
  | { readonly kind: "follow"; readonly request: RequestStep }
  /** Subscribes to the push consumer's subjects for a moment, and acknowledges what arrives. */
  | { readonly kind: "push" };

export interface Chapter {
  readonly steps: readonly HistoryStep[];
  /** It creates nothing, so it gives the same replies while one of three replicas is down. */
  readonly needsOnlyQuorum: boolean;
}

export class HistoryGenerator {
  readonly #random: SimulatedRandom;
  readonly #scope: Scope;
  /**
   * The settings that were used for each stream and consumer. Changing one of them again is the
   * most telling edit.
   */
  readonly #used: Map<string, Setting[]> = new Map();
  /** The configuration with which each consumer was created. */
  readonly #consumers: Map<string, Json> = new Map();
  readonly #filters: Map<string, Json> = new Map();
  #count = 0;

  constructor(seed: number, scope: Scope) {
    this.#random = new SimulatedRandom(seed);
    this.#scope = scope;
  }

  chapters(): readonly Chapter[] {
    return Array.from({ length: chapterCount }, (_, at) => {
      const needsOnlyQuorum = at > 0 && this.#random.isOne(2);
      const steps = at === 0 ? this.#opening() : [];
      for (let left = stepsPerChapter; left > 0; left--) {
        steps.push(...this.#steps(needsOnlyQuorum));
      }
      return { steps: [...steps, this.#publish(true)], needsOnlyQuorum };
    });
  }

  #opening(): HistoryStep[] {
    const random = this.#random;
    const origin = this.#draw("B", followerSettings.slice(0, 2), 1);
    const follower: HistoryStep = {
      kind: "follow",
      request: { kind: "create", stream: "B", config: origin },
    };
    return [
      { kind: "create", stream: "C", config: { subjects: ["C.>"], duplicate_window: hourNanos } },
      ...this.#createStream(),
      ...(random.isOne(3) ? [follower] : []),
      this.#createConsumer(),
      ...(random.isOne(4) ? [] : this.#otherStream()),
      this.#publish(false),
    ];
  }

  #steps(needsOnlyQuorum: boolean): readonly HistoryStep[] {
    const random = this.#random;
    const creating = needsOnlyQuorum ? 0 : 1;
    const seq = 1 + random.below(30);
    const filter = this.#subject();
    const purge = random.pick([{}, { filter }, { seq }, { keep: 2 }, { filter, keep: 1 }]);
    const weighted: readonly (readonly [number, () => HistoryStep | readonly HistoryStep[]])[] = [
      [10, () => ({ kind: "update", stream: "A", patch: this.#streamEdit() })],
      [10, () => this.#publish(false)],
      [10, () => this.#consume()],
      [6, () => this.#editConsumer()],
      [2, () => this.#editFollower()],
      [2, () => request("STREAM.PURGE.A", purge)],
      [2, () => request("STREAM.MSG.DELETE.A", { seq, no_erase: random.isOne(2) })],
      [1, () => this.#pauseConsumer()],
      [1, () => request(`CONSUMER.DELETE.A.${this.#anyConsumer()}`)],
      [5 * creating, () => this.#createConsumer()],
      [creating, () => this.#otherStream()],
      [creating, () => [request("STREAM.DELETE.A"), ...this.#createStream()]],
    ];
    const makers = weighted.flatMap(([weight, make]) => Array.from({ length: weight }, () => make));
    return [random.pick(makers)()].flat();
  }

  /** Draws values for `count` settings. */
  #draw(asset: string, settings: readonly Setting[], count: number): Json {
    const used = this.#used.get(asset) ?? [];
    const drawn = Array.from({ length: count }, () => this.#random.pick(settings));
    this.#used.set(asset, [...used, ...drawn]);
    return Object.assign({}, ...drawn.map((setting) => this.#random.pick(setting)));
  }

  #edit(asset: string, settings: readonly Setting[]): Json {
    const used = this.#used.get(asset) ?? [];
    return this.#draw(asset, used.length > 0 && this.#random.isOne(2) ? used : settings, 1);
  }

  /** The second request takes effect only if the first configuration is invalid. */
  #createStream(): HistoryStep[] {
    const scope = this.#scope;
    const plain = { subjects: ["A.>"], duplicate_window: windowNanos(scope), allow_direct: true };
    const config = {
      ...plain,
      ...this.#draw("A", streamLimits(scope), 1),
      ...this.#draw("A", streamSettings(scope), this.#random.below(5)),
    };
    return [config, plain].map((one) => ({ kind: "create", stream: "A", config: one }));
  }

  #streamEdit(): Json {
    const all = streamSettings(this.#scope);
    return { ...this.#edit("A", all), ...this.#draw("A", all, this.#random.below(2)) };
  }

  #editFollower(): HistoryStep {
    const patch = this.#edit("B", followerSettings.slice(2));
    return { kind: "follow", request: { kind: "update", stream: "B", patch } };
  }

  /**
   * Deleting a stream makes its servers save a snapshot of the meta state, which then lacks the
   * later edits.
   */
  #otherStream(): HistoryStep[] {
    return [request("STREAM.CREATE.D", { name: "D", num_replicas: 3 }), request("STREAM.DELETE.D")];
  }

  #anyConsumer(): string {
    return this.#random.pick([...this.#consumers.keys()]);
  }

  #settingsOf(name: string): readonly Setting[] {
    return consumerSettings(this.#scope, consumerKinds[name] ?? "pull");
  }

  #createConsumer(): HistoryStep {
    const name = this.#random.pick(["x", "x", "y", "y", "z", "z", "w"]);
    const config = {
      durable_name: name,
      ack_policy: "explicit",
      ack_wait: hourNanos,
      ...(name === "z" ? { deliver_subject: "push.one" } : {}),
      ...this.#draw(name, this.#settingsOf(name), this.#random.below(5)),
    };
    this.#consumers.set(name, this.#consumers.get(name) ?? config);
    return this.#consumerRequest(name, config, "");
  }

  #editConsumer(): HistoryStep {
    const name = this.#anyConsumer();
    const config = { ...this.#consumers.get(name), ...this.#edit(name, this.#settingsOf(name)) };
    return this.#consumerRequest(name, config, "update");
  }

  /**
   * A consumer keeps its first filter, and gets none once it has been read. A wider filter may or
   * may not get the messages that the narrower one skipped, because skipping is not stored. With a
   * narrower filter, a delivered message that no longer matches stays pending after its removal,
   * unless the consumer is reopened.
   */
  #consumerRequest(name: string, drawn: Json, action: string): HistoryStep {
    const { filter_subject = "", filter_subjects = [] } = drawn;
    if (!this.#filters.has(name) && `${filter_subject}${filter_subjects}` !== "") {
      this.#filters.set(name, { filter_subject, filter_subjects });
      // If the server rejected this request for another setting, a later one would add the filter.
      return this.#consumerRequest(name, this.#consumers.get(name) ?? drawn, action);
    }
    const config = { ...drawn, ...this.#filters.get(name) };
    return request(`CONSUMER.CREATE.A.${name}`, { stream_name: "A", config, action });
  }

  #pauseConsumer(): HistoryStep {
    const until = this.#random.pick([{}, { pause_until: "2100-01-01T00:00:00Z" }]);
    return request(`CONSUMER.PAUSE.A.${this.#anyConsumer()}`, until);
  }

  #consume(): readonly HistoryStep[] {
    const name = this.#anyConsumer();
    this.#filters.set(name, this.#filters.get(name) ?? { filter_subject: "", filter_subjects: [] });
    const [batch, acks] = [1 + this.#random.below(6), this.#random.below(6)];
    const steps: Readonly<Record<ConsumerKind, readonly HistoryStep[]>> = {
      pull: [{ kind: "fetch", consumer: `A.${name}`, batch, acks }],
      push: [{ kind: "push" }],
      unread: [],
    };
    return steps[consumerKinds[name] ?? "pull"];
  }

  /** The headers are those that some setting allows or forbids. */
  #publish(hasLarge: boolean): HistoryStep {
    const random = this.#random;
    const id = ++this.#count;
    const headers = (): string =>
      random.pick([
        `Nats-Msg-Id: ${random.below(4)}\r\n`,
        `Nats-Msg-Id: ${random.below(4)}\r\n`,
        "Nats-Rollup: sub\r\n",
        `Nats-TTL: ${this.#scope.isTimed ? `${shortMillis}ms` : "5h"}\r\n`,
        "Nats-Expected-Last-Subject-Sequence: 0\r\n",
        "Nats-Incr: +2\r\n",
        "Nats-Schedule: @at 2100-01-01T00:00:00Z\r\nNats-Schedule-Target: A.target\r\n",
        `Nats-Batch-Id: b${++this.#count}\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1\r\n`,
      ]);
    const message = (padding: number, header: string): Publish => ({
      subject: this.#subject(),
      body: header.startsWith("Nats-Incr") ? "" : `${id}${".".repeat(padding)}`,
      headers: header,
    });
    const messages = Array.from({ length: 1 + random.below(10) }, () =>
      message(random.below(80), random.isOne(2) ? headers() : ""),
    );
    const large = hasLarge ? [message(largeBodyBytes, "")] : [];
    return { kind: "publish", messages: [...large, ...messages] };
  }

  #subject(): string {
    return `A.${this.#random.below(4)}`;
  }
}

function request(subject: string, body: Json | null = null): RequestStep {
  return { kind: "request", subject, body };
}
