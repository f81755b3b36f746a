// Limits the concurrent requests to OCSP responders. A request's timeout begins when it is sent, so
// that the wait among thousands of reconnecting clients does not count as a responder's failure.

import type { Result } from "../../base/result.ts";
import { Semaphore } from "../../base/semaphore.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ChainLink, Ocsp } from "../../ports/ocsp.ts";

/** For each responder. The runtime queues the requests of a process beyond 256. */
export const maxRunningOcspRequests = 128;
/** For each responder. */
const maxQueuedOcspRequests = 16_384;

type Response = Result<Uint8Array, string>;

interface Responder {
  readonly requests: Semaphore;
  /** The number of requests that have succeeded. */
  successes: number;
  /** The failure of a request that timed out while no other succeeded, until the next success. */
  outage: Response | null;
}

export class RequestQueue {
  readonly #ocsp: Pick<Ocsp, "request">;
  readonly #clock: Pick<Clock, "wallMillis">;
  /** The responders that have requests, by URL. */
  readonly #responders: Map<string, Responder> = new Map();

  constructor(ocsp: Pick<Ocsp, "request">, clock: Pick<Clock, "wallMillis">) {
    this.#ocsp = ocsp;
    this.#clock = clock;
  }

  /**
   * Rejects if the queue is full, which `allow_when_ca_unreachable` must not excuse. In an outage,
   * the waiting requests fail together instead of each after its own timeout.
   */
  async request(url: string, link: ChainLink, timeoutMillis: number): Promise<Response> {
    const responder = this.#responders.getOrInsertComputed(url, () => ({
      requests: new Semaphore(maxRunningOcspRequests),
      successes: 0,
      outage: null,
    }));
    const { requests } = responder;
    if (requests.size >= maxQueuedOcspRequests) {
      throw new Error("too many certificates are waiting for the OCSP responder");
    }
    const mustWait = requests.size >= maxRunningOcspRequests;
    const send = async (): Promise<Response> => {
      const [{ successes }, sentMillis] = [responder, this.#clock.wallMillis()];
      const response = await this.#ocsp.request(url, link, timeoutMillis);
      const wasSlow = this.#clock.wallMillis() - sentMillis > timeoutMillis / 2;
      if (response.ok) {
        responder.successes++;
        responder.outage = null;
      } else if (wasSlow && responder.successes === successes) {
        responder.outage = response;
      }
      return response;
    };
    try {
      return await requests.run(() => (mustWait ? responder.outage : null) ?? send());
    } finally {
      if (requests.size === 0) {
        this.#responders.delete(url);
      }
    }
  }
}
