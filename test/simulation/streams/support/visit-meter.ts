// Counts the records and subject tree nodes that each callback of a simulation visits. Every visit
// takes simulated time, so that the servers' turn budgets work as on a real machine.

import { Pending } from "../../../../src/jetstream/consumer/ack/pending.ts";
import { Consumer } from "../../../../src/jetstream/consumer/consumer.ts";
import { ConsumerCapture } from "../../../../src/jetstream/replica/consumer-capture.ts";
import { FileStore } from "../../../../src/jetstream/store/file/file-store.ts";
import { MessageIndex } from "../../../../src/jetstream/store/index/message-index.ts";
import { RecordPass } from "../../../../src/jetstream/store/index/record-pass.ts";
import { RemovalBatch } from "../../../../src/jetstream/store/index/removal-batch.ts";
import { MemoryStore } from "../../../../src/jetstream/store/memory/memory-store.ts";
import { FilterGroups } from "../../../../src/jetstream/stream/filter-groups.ts";
import { ObjectIndex } from "../../../../src/jetstream/tier/format/object-index.ts";
import { SubjectBytes } from "../../../../src/subjects/subject-walk.ts";
import type { SimulatedTime } from "../../host/simulated-time.ts";

const millisPerVisit = 0.001;

/** The methods that are counted, and how many visits one call is worth. */
export const visits: readonly (readonly [object, readonly string[], number?])[] = [
  [Consumer.prototype, ["start", "stop", "expirePulls"], 40],
  [ConsumerCapture.prototype, ["beforeChange"], 10],
  [Pending.prototype, ["add", "after", "firstFrom"]],
  [FilterGroups.prototype, ["add"], 40],
  [FileStore.prototype, ["describePresent", "read", "readRemoved", "backLink"]],
  [RecordPass.prototype, ["describe"]],
  [RemovalBatch.prototype, ["add"]],
  [MemoryStore.prototype, ["describePresent", "backLink"]],
  [MessageIndex.prototype, ["added", "removed"]],
  [ObjectIndex.prototype, ["subjectAt"]],
  [SubjectBytes.prototype, ["addByte"]],
];

type Method = (this: unknown, ...parameters: unknown[]) => unknown;

export class VisitMeter implements Disposable {
  /**
   * Since the last `reset`: the most visits of one callback, the stack at that point, and the sum.
   */
  longest = 0;
  where = "";
  total = 0;
  #current = 0;
  readonly #patches: DisposableStack = new DisposableStack();

  constructor(time: SimulatedTime, methods: typeof visits = visits) {
    for (const [owner, names, weight = 1] of methods) {
      for (const name of names) {
        this.#patch(owner, name, (parameters) => {
          for (let left = weight; left > 0; left--) {
            this.#visit();
          }
          time.spend(millisPerVisit * weight);
          return parameters;
        });
      }
    }
    for (const name of ["after", "endOfTurn"]) {
      this.#patch(time, name, (parameters) => {
        const action = parameters.at(-1) as () => void;
        const counted = (): void => {
          this.#current = 0;
          action();
        };
        return [...parameters.slice(0, -1), counted];
      });
    }
  }

  reset(): void {
    this.longest = 0;
    this.total = 0;
  }

  [Symbol.dispose](): void {
    this.#patches.dispose();
  }

  #visit(): void {
    this.total++;
    if (++this.#current > this.longest) {
      this.longest = this.#current;
      this.where = this.longest % 1000 === 0 ? (new Error().stack ?? "") : this.where;
    }
  }

  #patch(owner: object, name: string, before: (parameters: unknown[]) => unknown[]): void {
    const methods = owner as Record<string, Method>;
    const original = methods[name];
    if (original === undefined) {
      throw new Error(`there is no method ${name} to count`);
    }
    methods[name] = function counted(this: unknown, ...parameters: unknown[]): unknown {
      return original.apply(this, before(parameters));
    };
    this.#patches.defer(() => {
      methods[name] = original;
    });
  }
}
