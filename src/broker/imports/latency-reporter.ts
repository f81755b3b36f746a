// Measures the latency of requests that cross accounts and publishes the metrics in the exporting
// account. The caller reports when a request ends.

import type { Account } from "../../accounts/account.ts";
import { newNuid } from "../../base/ids.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { LatencyOptions } from "../../config/options/options.ts";
import type { Clock } from "../../ports/clock.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { InternalDelivery } from "../internal-client.ts";
import {
  type ClientInfo,
  clientInfo,
  type Disclosure,
  type Requester,
  type Requesters,
  type ServerNames,
} from "./request-info.ts";
import {
  type LatencyStatus,
  latencyMetric,
  latencyStatus,
  sampled,
  type TriggerHeaders,
} from "./service-latency.ts";

const noBytes: Uint8Array = new Uint8Array(0);
/** The exporting account always gets full details of its own responder. */
const responderDisclosure: Disclosure = { isDetailed: true, namesServer: true, service: "" };

/** One measured request. */
export interface Measurement {
  readonly exporter: Account;
  readonly latency: LatencyOptions;
  readonly origin: SlotIndex;
  /** Null if the request came from inside the server. */
  readonly requester: Requester | null;
  readonly disclosure: Disclosure;
  readonly trigger: TriggerHeaders;
  readonly requestedAtNanos: bigint;
}

export interface LatencyDeps extends InternalDelivery {
  readonly clock: Clock;
  readonly requesters: Requesters;
  readonly names: ServerNames;
}

export class LatencyReporter {
  readonly #deps: LatencyDeps;

  constructor(deps: LatencyDeps) {
    this.#deps = deps;
  }

  /** Returns null if this request is not sampled. `headers` returns the request's header block. */
  measure(
    exporter: Account,
    latency: LatencyOptions,
    origin: SlotIndex,
    disclosure: Disclosure,
    headers: () => Uint8Array,
  ): Measurement | null {
    const { random, requesters, clock } = this.#deps;
    const trigger = sampled(latency, random, headers);
    if (trigger === null) {
      return null;
    }
    const requester = requesters.requesterOf(origin);
    if (requester?.rttNanos === 0) {
      requesters.wantRtt(origin);
    }
    const requestedAtNanos = clock.wallNanos();
    return { exporter, latency, origin, requester, disclosure, trigger, requestedAtNanos };
  }

  answered(measurement: Measurement, responder: SlotIndex): void {
    const { requesters, names, clock } = this.#deps;
    const found = requesters.requesterOf(responder);
    const info = found === null ? null : clientInfo(found, responderDisclosure, names);
    this.#publish(measurement, latencyStatus.answered, info, clock.wallNanos());
  }

  /** Reports a request that ended without a response. */
  failed(measurement: Measurement, status: LatencyStatus): void {
    this.#publish(measurement, status, null, null);
  }

  #publish(
    measurement: Measurement,
    status: LatencyStatus,
    responder: ClientInfo | null,
    answeredAtNanos: bigint | null,
  ): void {
    const { fabric, router, clock, wantFlush } = this.#deps;
    const { exporter, latency } = measurement;
    if (!exporter.isOpen) {
      return;
    }
    const metric = latencyMetric(newNuid(this.#deps.random), clock.wallNanos(), status, {
      requestedAtNanos: measurement.requestedAtNanos,
      requestor: this.#requestorOf(measurement),
      trigger: measurement.trigger,
      responder,
      answeredAtNanos,
    });
    fabric.publish({
      account: exporter.index,
      origin: noSlot,
      subject: latency.subject,
      reply: "",
      headers: noBytes,
      body: utf8Bytes(metric),
    });
    wantFlush();
    router.route();
  }

  /**
   * Looks up the requester again, because its round-trip time may have been measured since the
   * request.
   */
  #requestorOf({ requester, origin, disclosure }: Measurement): ClientInfo | null {
    if (requester === null) {
      return null;
    }
    const now = this.#deps.requesters.requesterOf(origin);
    const known = now !== null && now.cid === requester.cid ? now : requester;
    return clientInfo(known, disclosure, this.#deps.names);
  }
}
