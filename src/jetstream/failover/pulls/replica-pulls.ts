// Keeps the consumer state of one stream replica that is not in the Raft log, and is the only way
// into copies/ for a running replica. As a leader, the replica reports that state. As a follower it
// keeps a copy, from which it continues if it is elected.

import { unreachable } from "../../../base/assert.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { ReplicaMessage } from "../../../replication/frame.ts";
import type { Inheritance, ReceiverState } from "../../stream/receiver-state.ts";
import { AnnouncedConsumers, type AnnouncedConsumersDeps } from "./copies/announced-consumers.ts";
import { CopyFetch, sendCopy } from "./copies/copy-exchange.ts";
import { ReceiverCopy } from "./copies/receiver-copy.ts";
import { type CopyRequest, decodeReport } from "./copies/receiver-report.ts";
import { ReceiverReporter, type ReceiverReporterDeps } from "./copies/receiver-reporter.ts";

export interface ReplicaPullsDeps extends Omit<AnnouncedConsumersDeps, "isLeading"> {
  readonly clock: Clock;
  /** The stream's timers, or null until the replica has been opened. */
  readonly timers: () => Timers | null;
}

export interface LeadershipDeps extends Omit<ReceiverReporterDeps, "clock" | "ownCopy"> {
  /** Called when the wait that `FailoverLeadership.fetchCopy` began is over. */
  readonly onCopyFetched: () => void;
}

/** One period of leadership. */
export interface FailoverLeadership {
  readonly reporter: ReceiverReporter;
  /**
   * Requests a better copy from the other replicas. Returns false if there is nothing to wait for.
   */
  readonly fetchCopy: () => boolean;
  /** Returns a consumer's state from the best copy so far. A second call returns no state. */
  readonly inheritanceOf: (consumer: string) => Inheritance;
}

export class ReplicaPulls {
  readonly copy: ReceiverCopy = new ReceiverCopy();
  readonly announced: AnnouncedConsumers;
  readonly #deps: ReplicaPullsDeps;
  #leading: { readonly reporter: ReceiverReporter; readonly fetch: CopyFetch } | null = null;

  constructor(deps: ReplicaPullsDeps) {
    this.#deps = deps;
    this.announced = new AnnouncedConsumers({ ...deps, isLeading: () => this.#leading !== null });
  }

  lead(deps: LeadershipDeps): FailoverLeadership {
    const { group, stream } = deps;
    const { clock } = this.#deps;
    const { copy } = this;
    const reporter = new ReceiverReporter({ ...deps, clock, ownCopy: copy });
    // An announced consumer can start while a better copy is still being fetched.
    let inheritances = copy.take(group);
    const onFetched = stream.guarded(() => {
      inheritances = copy.take(group);
      deps.onCopyFetched();
    });
    const fetch = new CopyFetch({ group, clock, timers: stream.timers, copy }, onFetched);
    this.#leading = { reporter, fetch };
    return {
      reporter,
      fetchCopy: () => fetch.start(),
      inheritanceOf: (consumer) => inheritances(consumer),
    };
  }

  stopLeading(): void {
    this.#leading?.fetch[Symbol.dispose]();
    this.#leading?.reporter.end();
    this.#leading = null;
  }

  /** The state that a leader has handed over, unless another replica has become the leader. */
  get untakenStates(): readonly ReceiverState[] {
    const group = this.#deps.group();
    return group?.peers.includes(group.leader) ? [] : this.copy.handedOver;
  }

  /** Call this once a second. */
  maintain(): void {
    const group = this.#deps.group();
    this.announced.maintain();
    if (this.#leading !== null) {
      this.#leading.reporter.maintain();
    } else if (group !== null) {
      this.copy.maintain(group);
    }
  }

  /** Returns false if the message is of another kind. */
  receive(received: ReplicaMessage): boolean {
    const message = decodeReport(received.bytes, this.#deps.clock.monotonicMillis());
    if (message === null) {
      return this.announced.receive(received);
    }
    switch (message.kind) {
      case "report":
        this.copy.apply(message);
        break;
      case "incomplete":
        this.#leading?.reporter.onIncomplete();
        break;
      case "copyRequest":
        this.#sendCopy(received.from, message);
        break;
      case "copy":
        this.#leading?.fetch.receive(received.from, message);
        break;
      default:
        unreachable(message);
    }
    return true;
  }

  #sendCopy(to: ReplicaMessage["from"], request: CopyRequest): void {
    const group = this.#deps.group();
    const timers = this.#deps.timers();
    if (group !== null && timers !== null) {
      sendCopy({ group, clock: this.#deps.clock, timers, copy: this.copy }, to, request);
    }
  }
}
