// Sends the JetStream API requests of the commands, and repeats the idempotent ones that meet an
// election. "No responders" and a denied permission are never repeated, so they fail at once.

import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { type ApiFailure, type ApiReply, isElectionError } from "./api-request.ts";
import { type Request, timeoutError } from "./client-connection.ts";
import { readPagedNames } from "./paged-list.ts";
import { type RetryDeps, RetryPeriod } from "./retry-period.ts";

/** No attempt begins later than this after the first one. */
export const maxRetryMillis = 30_000;
const resendMillis = 2000;

export interface RetryPolicy {
  readonly host: RetryDeps;
  /**
   * How to treat a request without a response. nats-server drops requests during an election, but
   * so does a link that denies the subject.
   *
   * - "resend" sends it again while it waits, and fails at the first timeout.
   * - "repeat" repeats it after each timeout, and waits longer each time.
   * - "wait" sends it once, because the server may need a long time for it.
   */
  readonly onSilence: "resend" | "repeat" | "wait";
  /**
   * By default, a request that was repeated in vain ends the repeating of all requests until one
   * succeeds, so that a command with many of them does not wait for each. This turns that off.
   */
  readonly isPerRequest?: boolean;
}

export interface JetStreamClientDeps {
  /** Makes one attempt, usually with `requestApi`. */
  readonly send: (request: Request) => Promise<ApiReply>;
  /** The prefix of JetStream API subjects. */
  readonly prefix: string;
  /** For one attempt. */
  readonly timeoutMillis: number;
  /** Without it, no request is repeated. */
  readonly retries?: RetryPolicy | undefined;
}

export interface RequestOptions {
  readonly headers?: Uint8Array | undefined;
  /** Selects further failures after which this request is repeated. */
  readonly isTemporary?: (failure: ApiFailure) => boolean;
}

/** An operation is the part of a subject after the prefix, such as `STREAM.INFO.ORDERS`. */
export class JetStreamClient {
  readonly #deps: JetStreamClientDeps;
  #hasGivenUp = false;

  constructor(deps: JetStreamClientDeps) {
    this.#deps = deps;
  }

  /** For a request that must not take effect twice. */
  requestOnce(
    operation: string,
    body: object | null = null,
    headers?: Uint8Array,
  ): Promise<ApiReply> {
    return this.#deps.send(this.#requestOf(operation, body, headers));
  }

  /**
   * The request must be idempotent. If its effect makes a second copy fail, as a deletion does, the
   * caller must check the state after a failure with `isRepeated`.
   */
  async request(
    operation: string,
    body: object | null = null,
    { headers, isTemporary }: RequestOptions = {},
  ): Promise<ApiReply> {
    const { send, retries } = this.#deps;
    const request = this.#requestOf(operation, body, headers);
    if (retries === undefined) {
      return await send(request);
    }
    const { host, onSilence, isPerRequest = false } = retries;
    const period = new RetryPeriod(host, maxRetryMillis);
    let isRepeated = false;
    const onResend = (): void => {
      isRepeated = true;
    };
    const resend = onSilence === "resend" && { resend: { millis: resendMillis, onResend } };
    for (let attempt = 0, { timeoutMillis } = request; ; attempt++) {
      const reply = await send({ ...request, timeoutMillis, ...resend });
      if (reply.ok) {
        this.#hasGivenUp = false;
        return reply;
      }
      const failure = reply.refusal;
      // After an earlier attempt has had a response, silence is not a denial.
      const isLost =
        failure.description === timeoutError && (onSilence === "repeat" || attempt > 0);
      const mayPass = isLost || isElectionError(failure) || isTemporary?.(failure) === true;
      this.#hasGivenUp ||= mayPass && period.isOver && !isPerRequest;
      if (!mayPass || period.isOver || this.#hasGivenUp) {
        return isRepeated ? refused({ ...failure, isRepeated }) : reply;
      }
      timeoutMillis += isLost ? request.timeoutMillis : 0;
      isRepeated = true;
      await period.delay();
    }
  }

  /** Sorted. With `subject`, lists only the streams whose subjects overlap it. */
  streamNames(subject?: string): Promise<Result<readonly string[], ApiFailure>> {
    return this.#names("STREAM.NAMES", "streams", { subject });
  }

  /** Sorted. */
  consumerNames(stream: string): Promise<Result<readonly string[], ApiFailure>> {
    return this.#names(`CONSUMER.NAMES.${stream}`, "consumers", {});
  }

  #names(
    operation: string,
    key: string,
    filter: JsonObject,
  ): Promise<Result<readonly string[], ApiFailure>> {
    return readPagedNames(async (offset) => {
      const page = await this.request(operation, { ...filter, offset });
      return page.ok ? accepted(new Fields(page.value)) : page;
    }, key);
  }

  #requestOf(operation: string, body: object | null, headers?: Uint8Array): Request {
    const { prefix, timeoutMillis } = this.#deps;
    const payload = utf8Bytes(body === null ? "" : JSON.stringify(body));
    return {
      subject: `${prefix}.${operation}`,
      payload,
      timeoutMillis,
      ...(headers && { headers }),
    };
  }
}
