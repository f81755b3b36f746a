// Publishes JetStream advisories in one account. Each gets its type, a new ID and a timestamp, and
// is sent only if there is subscription interest.

import { goJson } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { AccountClient } from "./account-client.ts";

const prefix = "$JS.EVENT.ADVISORY";
const typePrefix = "io.nats.jetstream.advisory.v1";

const newNanos = 10_000_000_000n;

export type AssetAction = "create" | "delete" | "modify";

const streamSubjects: Readonly<Record<AssetAction, string>> = {
  create: `${prefix}.STREAM.CREATED`,
  delete: `${prefix}.STREAM.DELETED`,
  modify: `${prefix}.STREAM.UPDATED`,
};

export interface AdvisoryDeps {
  readonly accountClient: AccountClient;
  readonly clock: Clock;
  /** "" means no domain. */
  readonly domain: string;
  readonly newId: () => string;
}

export class Advisories {
  readonly #deps: AdvisoryDeps;

  constructor(deps: AdvisoryDeps) {
    this.#deps = deps;
  }

  /** Lets a caller skip building an expensive advisory that has no subscriber. */
  hasInterest(subject: string): boolean {
    return this.#deps.accountClient.hasInterest(subject);
  }

  /** `event` contains the advisory's fields after its type, ID and timestamp. */
  send(subject: string, type: string, event: Readonly<Record<string, unknown>>): void {
    const { accountClient, clock, newId } = this.#deps;
    if (accountClient.hasInterest(subject)) {
      const head = { type, id: newId(), timestamp: goTime(clock.wallNanos()) };
      accountClient.publish(subject, goJson({ ...head, ...event }));
    }
  }

  stream(name: string, action: AssetAction): void {
    this.send(`${streamSubjects[action]}.${name}`, `${typePrefix}.stream_action`, {
      stream: name,
      action,
      domain: this.#domain,
    });
  }

  /**
   * Announces a new stream. One created more than ten seconds ago already existed and is only being
   * reopened, so it is not announced.
   */
  created(name: string, createdNanos: bigint): void {
    if (this.#deps.clock.wallNanos() - createdNanos < newNanos) {
      this.stream(name, "create");
    }
  }

  batchAbandoned(stream: string, batch: string, reason: string): void {
    this.send(
      `${prefix}.STREAM.BATCH_ABANDONED.${stream}`,
      `${typePrefix}.stream_batch_abandoned`,
      {
        stream,
        domain: this.#domain,
        batch,
        reason,
      },
    );
  }

  /** Published in the system account. */
  outOfStorage(server: string, serverId: string, stream: string): void {
    this.send(`${prefix}.SERVER.OUT_OF_STORAGE`, `${typePrefix}.server_out_of_space`, {
      server,
      server_id: serverId,
      stream: stream === "" ? undefined : stream,
      cluster: "",
      domain: this.#domain,
    });
  }

  get #domain(): string | undefined {
    return this.#deps.domain === "" ? undefined : this.#deps.domain;
  }
}
