// Represents one API request while it is executed: its content, its client, and its single reply,
// which is counted and audited.

import type { Gradual } from "../../base/gradual.ts";
import { isContainedError, unexpectedErrorText } from "../../base/input-guard.ts";
import { backgroundCause, type LoadCause } from "../../base/load-cause.ts";
import { loggable } from "../../base/loggable.ts";
import type { RejectionCause } from "../../base/recent-rejections.ts";
import type { Result } from "../../base/result.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { ClientInfo } from "../../broker/imports/request-info.ts";
import { parseJsonText } from "../../formats/exact-json.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { jsonPieces } from "../../formats/gradual-json.ts";
import { decodeRequest, type Kind } from "../../formats/json-kinds.ts";
import { headerValue } from "../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { Removal } from "../removal-log.ts";
import type {
  ApiAccount,
  ApiContext,
  ApiStream,
  ChangeResult,
  CreationAttempt,
  RelayedRequest,
} from "./api-context.ts";
import type { ApiOperation, ExecutionResult, HeaderLines } from "./request-dispatch.ts";

export const auditSubject = "$JS.EVENT.ADVISORY.API";
const auditType = "io.nats.jetstream.advisory.v1.api_audit";
const requiredLevelHeader = "Nats-Required-Api-Level";
const responsePrefix = "io.nats.jetstream.api.v1.";
/**
 * Errors about an offline stream or consumer are delayed by this long, because clients retry them
 * at once.
 */
const offlineDelayMillis = 500;
const offlineCodes: readonly number[] = [
  apiErrors.streamOffline.errCode,
  apiErrors.streamOfflineReason("").errCode,
];

/** What all replies to one kind of request have in common. */
export interface ReplyForm {
  /** The reply type, for example "stream_create". */
  readonly type: string;
  /** Fields that error replies carry too, because they are never omitted. */
  readonly always?: Readonly<Record<string, unknown>>;
  /**
   * True if executing the request publishes advisories or log lines that name the client, so the
   * client's details must be collected.
   */
  readonly isAnnounced?: boolean;
}

/** Handles one kind of request. */
export type Serve = (call: ApiCall) => void;

export class ApiCall {
  readonly context: ApiContext;
  readonly account: ApiAccount;
  readonly subject: string;
  /** The subject's tokens after "API". */
  readonly tokens: readonly string[];
  /** The request body. */
  readonly text: string;
  readonly #beganMillis: number;
  readonly #form: ReplyForm;
  readonly #operation: ApiOperation;
  readonly #onResult: (result: ExecutionResult) => void;
  /**
   * The system account subject that gets a copy of the reply (see api-watch.ts); "" if no tool is
   * watching the API.
   */
  readonly #watchedReply: string = "";
  /** What the request's time is charged to. */
  cause: LoadCause = backgroundCause;
  onAnswered: () => void = () => undefined;
  #isEnded = false;
  /** Whether the request may be executed again from its start, without another effect. */
  isRepeatable = false;
  /** Whether this server has lost the leadership under which it began the request. */
  isSuperseded: () => boolean = () => false;
  /** Whether a long purge should stop, and leave its remainder to the next leader. */
  shouldYield: () => boolean = () => false;

  constructor(
    context: ApiContext,
    account: ApiAccount,
    form: ReplyForm,
    operation: ApiOperation,
    onResult: (result: ExecutionResult) => void,
  ) {
    const { subject, skipped, text, client, isRelayed } = operation;
    this.context = context;
    this.account = account;
    this.#beganMillis = context.clock.wallMillis();
    this.#form = form;
    this.#operation = operation;
    this.#onResult = onResult;
    this.subject = subject;
    this.tokens = subject.split(".").slice(skipped);
    this.text = text;
    if (!isRelayed && !account.isSystem && context.watch.isOn) {
      this.#watchedReply = context.watch.copyRequest(subject, text, client);
    }
    this.#countInflight(1);
  }

  // --- the request

  get attempt(): CreationAttempt {
    return this.#operation;
  }

  get request(): RelayedRequest {
    return this.#operation;
  }

  token(index: number): string {
    return this.tokens[index] ?? "";
  }

  /** Returns null if the request has no such header. */
  header(key: string): string | null {
    const { headers } = this.#operation;
    return headers === "" ? null : headerValue(utf8Bytes(headers), key);
  }

  /** Whether the body is empty or an object without fields. */
  get isEmpty(): boolean {
    if (this.text === "" || this.text === "{}") {
      return true;
    }
    const [value] = parseJsonText(this.text).values;
    return value instanceof Map && value.size === 0;
  }

  /** Decodes the body. If it is invalid, replies with an error and returns null. */
  decode<T>(kind: Kind<T>): T | null {
    return this.decoded(decodeRequest(this.text, kind, this.context.settings));
  }

  /**
   * Like `decode` for an optional body. One that does not start like a JSON object or array yields
   * zero values.
   */
  decodeOptional<T>(kind: Kind<T>): T | null {
    return /^[ \t\r\n]*[{[]/.test(this.text) ? this.decode(kind) : kind.zero;
  }

  /** Like `decode`, for a body that the handler has decoded itself. */
  decoded<T>(result: Result<T, string>): T | null {
    if (result.ok) {
      return result.value;
    }
    this.refuse(apiErrors.invalidJson(result.refusal));
    return null;
  }

  /** Returns `condition`, after replying with the error if it is false. */
  check(condition: boolean, error: ApiError): boolean {
    if (!condition) {
      this.refuse(error);
    }
    return condition;
  }

  /**
   * Replies with an error and returns false if the request needs a higher API level or the account
   * has no JetStream.
   */
  isServed(): boolean {
    const level = this.header(requiredLevelHeader) ?? "0";
    const isLevelMet = /^[+-]?\d+$/.test(level) && Number(level) <= this.context.apiLevel;
    return (
      this.check(isLevelMet, apiErrors.requiredApiLevel) &&
      this.check(this.account.isEnabled, apiErrors.notEnabledForAccount)
    );
  }

  /** Finds the stream. If it is missing or offline, replies with an error and returns null. */
  stream(name: string): ApiStream | null {
    const stream = this.context.catalog.find(this.account, name);
    if (stream === null) {
      // Clients take "stream not found" as final, so it is not sent for a replica that is only
      // closed for the moment.
      const isClosed =
        this.context.cluster?.status.clusterInfo(this.account.name, name) !== undefined;
      this.refuse(isClosed ? apiErrors.clusterNotAvail : apiErrors.streamNotFound);
      return null;
    }
    if (stream.offlineReason !== "") {
      this.refuseLater(apiErrors.streamOfflineReason(stream.offlineReason));
      return null;
    }
    return stream;
  }

  /**
   * The requesting client; null if its details were not collected, because no advisory, watcher or
   * other server needed them.
   */
  get client(): ClientInfo | null {
    const { client } = this.#operation;
    return client && { ...client, alts: undefined, jwt: undefined };
  }

  /** Logs that this request has destroyed data, and which client sent it. */
  logRemoval(removal: Removal): void {
    this.context.removals.add(removal, this.#operation.client, this.#beganMillis);
  }

  /**
   * The client's own cluster, then the others, the nearest first. A leaf node's clients belong to
   * the cluster of its hub.
   */
  get nearClusters(): readonly string[] {
    const { cluster = "", alts = [] } = this.#operation.client ?? {};
    return [cluster, ...alts].filter((name) => name !== "");
  }

  /** Charges the work to this request. Use it for long work after a wait. */
  charged(work: () => void): void {
    this.context.timers.scheduler.load.charge(this.cause, work);
  }

  // --- the reply

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Passes a successful change to `onDone`, and handles every other result. */
  afterChange<T>(onDone: (value: T) => void): (result: ChangeResult<T>) => void {
    return (result) => {
      if (result.kind === "done") {
        onDone(result.value);
      } else if (result.kind !== "refused") {
        this.#end(result);
      } else if (offlineCodes.includes(result.error.errCode)) {
        this.refuseLater(result.error);
      } else {
        this.refuse(result.error);
      }
    };
  }

  /** Replies with the fields of a JSON object that is already encoded, followed by `more`. */
  answerEncoded(json: string, more: object): void {
    const parts = [goJson({ type: this.#type }), json, goJson(more)].map((one) => one.slice(1, -1));
    this.#send(`{${parts.filter((part) => part !== "").join(",")}}`, false);
  }

  answer(fields: Readonly<Record<string, unknown>>, headers?: HeaderLines): void {
    this.#send(goJson({ type: this.#type, ...fields }), false, headers);
  }

  /** Replies with the error, or else with `success` and these fields. */
  conclude(error: ApiError | null, fields: object = {}): void {
    if (error === null) {
      this.answer({ success: true, ...fields });
    } else {
      this.refuse(error);
    }
  }

  /** Like `answer`, for replies with lists whose items are encoded over several turns. */
  *answerGradually(fields: Readonly<Record<string, unknown>>): Gradual<void> {
    let json = "";
    for (const piece of jsonPieces({ type: this.#type, ...fields })) {
      json += piece;
      yield;
    }
    this.#send(json, false);
  }

  /** Passes on the reply of another server, which has counted and audited it. */
  relay(json: string): void {
    if (this.#markEnded()) {
      this.onAnswered();
      this.#publish(json);
    }
  }

  /** Sends a reply that is neither counted in the API statistics nor audited. */
  answerUncounted(fields: Readonly<Record<string, unknown>>): void {
    if (this.#markEnded()) {
      this.onAnswered();
      this.#publish(goJson({ type: this.#type, ...fields }));
    }
  }

  refuse(error: ApiError, headers?: HeaderLines): void {
    if (error === apiErrors.clusterNotAvail && this.isRepeatable && this.isSuperseded()) {
      this.decline();
      return;
    }
    this.account.rejections.note(causeOf(error));
    const response = {
      type: this.#type,
      error: errorJson(this.#reported(error)),
      ...this.#form.always,
    };
    this.#send(goJson(response), true, headers);
  }

  /** The details of an exception caught during decoding go to the log, not to the client. */
  #reported(error: ApiError): ApiError {
    if (!isContainedError(error.description)) {
      return error;
    }
    this.context.log.error(
      `JetStream API request "${loggable(this.subject)}": ${loggable(error.description)}`,
    );
    return { ...error, description: unexpectedErrorText };
  }

  refuseLater(error: ApiError): void {
    this.context.timers.after(offlineDelayMillis, () => this.refuse(error));
  }

  /** Ends the call without a reply. */
  drop(): void {
    this.#end({ kind: "none" });
  }

  /** Gives the request back, unexecuted, to the server that accepted it. */
  decline(): void {
    this.#end({ kind: "retry" });
  }

  /**
   * Ends an attempt to purge. With `rest`, the accepting server sends that request to the next
   * leader.
   */
  concludePurge(error: ApiError | null, removed: number, rest: object | null): void {
    const purged = (this.#operation.purged ?? 0) + removed;
    if (error === null && rest !== null) {
      this.#end({ kind: "retry", remainder: { text: JSON.stringify(rest), purged } });
    } else {
      this.conclude(error, { purged });
    }
  }

  #end(result: ExecutionResult): void {
    if (this.#markEnded()) {
      this.#onResult(result);
    }
  }

  get #type(): string {
    return `${responsePrefix}${this.#form.type}_response`;
  }

  #send(json: string, isError: boolean, headers: HeaderLines = []): void {
    if (!this.#markEnded()) {
      return;
    }
    this.onAnswered();
    if (this.account.isEnabled) {
      for (const counts of [this.context.counts, this.account.counts]) {
        counts.total += 1;
        counts.errors += isError ? 1 : 0;
      }
    }
    this.#publish(json, headers);
    if (this.account.accountClient.hasInterest(auditSubject)) {
      this.#audit(json);
    }
  }

  #audit(json: string): void {
    this.account.advisories.send(auditSubject, auditType, {
      server: this.context.serverName,
      client: this.client,
      subject: this.subject,
      request: omitEmpty(this.text),
      response: json,
      domain: omitEmpty(this.context.settings.domain),
    });
  }

  #countInflight(change: number): void {
    this.context.counts.inflight += change;
    this.account.counts.inflight += change;
  }

  /** Marks the call as ended. Returns false if it had already ended. */
  #markEnded(): boolean {
    if (this.#isEnded) {
      return false;
    }
    this.#isEnded = true;
    this.#countInflight(-1);
    return true;
  }

  #publish(json: string, headers: HeaderLines = []): void {
    this.#onResult({ kind: "reply", json, headers });
    if (this.#watchedReply !== "") {
      this.context.watch.copyReply(this.#watchedReply, json);
    }
  }
}

/** Returns null if the error is not caused by a resource limit. */
function causeOf({ errCode, description }: ApiError): RejectionCause | null {
  switch (errCode) {
    case apiErrors.maximumStreamsLimit.errCode:
      return "streamCount";
    case apiErrors.maximumConsumersLimit.errCode:
      return "consumerCount";
    case apiErrors.accountResourcesExceeded.errCode:
    case apiErrors.insufficientResources.errCode:
    case apiErrors.memoryResourcesExceeded.errCode:
    case apiErrors.storageResourcesExceeded.errCode:
      return "reservation";
    case apiErrors.clusterNoPeers("").errCode:
      return description.includes("insufficient") ? "reservation" : null;
    default:
      return null;
  }
}

export function errorJson({ code, errCode, description }: ApiError): object {
  return { code, err_code: errCode, description };
}
