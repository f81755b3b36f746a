// One request to the API while it is served: what was asked, by whom, and the one answer it gets, counted and told to
// those who audit. It knows no stream and no consumer; the handlers do.

import { goJson } from "../../base/go-json.ts";
import { goTime } from "../../base/go-time.ts";
import type { Gradual } from "../../base/gradual.ts";
import { jsonPieces } from "../../base/gradual-json.ts";
import type { ClientInfo } from "../../broker/imports/request-info.ts";
import { headerBlock, headerValue } from "../../protocol/headers.ts";
import type { AccountClient } from "../account-client.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { parseJsonText } from "../exact-json.ts";
import { decodeRequest, type Kind } from "../json-kinds.ts";
import type { ApiAccount, ApiContext, ApiMessage, ApiStream } from "./api-context.ts";

const auditSubject = "$JS.EVENT.ADVISORY.API";
const auditType = "io.nats.jetstream.advisory.v1.api_audit";
const requiredLevelHeader = "Nats-Required-Api-Level";
const responsePrefix = "io.nats.jetstream.api.v1.";
/** A client that meets an asset out of order asks again at once: it is made to wait. */
const offlineDelayMillis = 500;

const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

export type HeaderLines = readonly (readonly [string, string])[];

/** What the answers of one kind of request have in common. */
export interface AnswerForm {
  /** "stream_create" and the like. */
  readonly type: string;
  /** Fields that stand in a refusal too, since they are never left out. */
  readonly always?: Readonly<Record<string, unknown>>;
  /** Advisories of its own name who asked. */
  readonly isAnnounced?: boolean;
}

/** A request that came by way of another server, and of the system account. */
export interface Relay {
  /** As that server tells who asks. */
  readonly client: ClientInfo | null;
  /** Where the answer goes. */
  readonly answers: AccountClient;
}

export class ApiCall {
  readonly context: ApiContext;
  readonly account: ApiAccount;
  readonly subject: string;
  /** Of the subject, behind "API". */
  readonly tokens: readonly string[];
  /** The body. */
  readonly text: string;
  readonly #form: AnswerForm;
  readonly #reply: string;
  /** A copy: the message is gone when its turn comes. */
  readonly #headers: Uint8Array | null;
  /** Null when nobody audits or watches, and nothing announces it. */
  readonly #client: ClientInfo | null;
  readonly #relay: Relay | null;
  /** Where those who watch are shown the answer; "" when there are none. */
  readonly #shownReply: string;
  onAnswered: () => void = () => undefined;
  #isAnswered = false;
  /** Refusals are somebody else's. */
  #isQuiet = false;

  constructor(
    context: ApiContext,
    account: ApiAccount,
    form: AnswerForm,
    tokens: readonly string[],
    message: ApiMessage,
    relay: Relay | null = null,
  ) {
    this.context = context;
    this.#relay = relay;
    this.account = account;
    this.#form = form;
    this.subject = message.subject;
    this.tokens = tokens;
    this.text = message.bodyLength === 0 ? "" : decoder.decode(message.body);
    this.#reply = message.reply;
    this.#headers = message.headerLength === 0 ? null : message.headers.slice();
    // What other servers ask passes by there already.
    const isWatched = relay === null && !account.isSystem && context.watch.isOn;
    this.#client =
      isWatched || form.isAnnounced === true || account.accountClient.hasInterest(auditSubject)
        ? (relay?.client ?? context.requester(message, account.name))
        : null;
    this.#shownReply = isWatched
      ? context.watch.showRequest(this.subject, this.text, this.#client)
      : "";
    this.#countInflight(1);
  }

  // --- what was asked

  token(index: number): string {
    return this.tokens[index] ?? "";
  }

  /** Null: it is not there. */
  header(key: string): string | null {
    return this.#headers === null ? null : headerValue(this.#headers, key);
  }

  /** Nothing, or an object without fields. */
  get isEmpty(): boolean {
    if (this.text === "" || this.text === "{}") {
      return true;
    }
    const [value] = parseJsonText(this.text).values;
    return value instanceof Map && value.size === 0;
  }

  /** Where a body is optional, one that is no object or array says nothing. */
  get hasJson(): boolean {
    return /^[ \t\r\n]*[{[]/.test(this.text);
  }

  /** Null: it was refused. */
  decode<T>(kind: Kind<T>): T | null {
    const decoded = decodeRequest(this.text, kind, this.context);
    if (decoded.ok) {
      return decoded.value;
    }
    this.refuse(apiErrors.invalidJson(decoded.refusal));
    return null;
  }

  /** The same where the body is optional: zeros stand for none. */
  decodeOptional<T>(kind: Kind<T>): T | null {
    return this.hasJson ? this.decode(kind) : kind.zero;
  }

  /** False: it was refused, for the level it requires or since the account has no JetStream. */
  isServed(): boolean {
    const level = this.header(requiredLevelHeader);
    if (level !== null && !this.#isLevelMet(level)) {
      this.refuse(apiErrors.requiredApiLevel);
      return false;
    }
    if (!this.account.isEnabled) {
      this.refuse(apiErrors.notEnabledForAccount);
      return false;
    }
    return true;
  }

  #isLevelMet(level: string): boolean {
    return /^[+-]?\d+$/.test(level) && Number(level) <= this.context.apiLevel;
  }

  /** Null: it was refused. */
  stream(name: string): ApiStream | null {
    const { cluster = null } = this.context;
    const isThere = cluster === null || cluster.has(this.account.name, name);
    const stream = isThere ? this.account.stream(name) : null;
    if (stream === null) {
      this.refuse(apiErrors.streamNotFound);
      return null;
    }
    if (stream.offlineReason !== "") {
      this.refuseLater(apiErrors.streamOfflineReason(stream.offlineReason));
      return null;
    }
    return stream;
  }

  /** Who asked; null when nobody wanted to know. */
  get client(): ClientInfo | null {
    return this.#client && { ...this.#client, alts: undefined };
  }

  /** Of whoever asked by way of another server, or of this one in a cluster: his own, then the others, the nearest first. */
  get nearClusters(): readonly string[] {
    const { cluster = "", alts = [] } = this.#relay?.client ?? {};
    const others: readonly unknown[] = Array.isArray(alts) ? alts : [];
    const isName = (one: unknown): one is string => typeof one === "string" && one !== "";
    return [cluster, ...others].filter(isName);
  }

  // --- the answer

  /** It may be answered here, and is not refused: somebody else would do that. */
  beQuiet(): void {
    this.#countInflight(-1);
    this.#isQuiet = true;
  }

  answer(fields: Readonly<Record<string, unknown>>, headers?: HeaderLines): void {
    this.#send({ type: this.#type, ...fields }, false, headers);
  }

  /** As answer, with lists whose members are made over several turns. */
  *answerGradually(fields: Readonly<Record<string, unknown>>): Gradual<void> {
    let json = "";
    for (const piece of jsonPieces({ type: this.#type, ...fields })) {
      json += piece;
      yield;
    }
    this.#sendText(json, false);
  }

  /** An answer that pages and audits do not count. */
  answerUncounted(fields: Readonly<Record<string, unknown>>): void {
    if (this.#leave()) {
      this.onAnswered();
      this.#publish(goJson({ type: this.#type, ...fields }));
    }
  }

  refuse(error: ApiError, headers?: HeaderLines): void {
    if (this.#isQuiet) {
      this.drop();
      return;
    }
    const response = { type: this.#type, error: errorJson(error), ...this.#form.always };
    this.#send(response, true, headers);
  }

  refuseLater(error: ApiError): void {
    this.context.timers.after(offlineDelayMillis, () => this.refuse(error));
  }

  /** Of a client of this server, by way of the system account: so it can be asked again in his name. */
  get isOfOwnClient(): boolean {
    return this.#relay?.client?.server === this.context.serverName;
  }

  /** All servers that are there now hear it, as if it came only now; this is done with. */
  askAgain(): void {
    if (this.#leave()) {
      const options = { reply: this.#reply, headers: this.#headers ?? new Uint8Array(0) };
      this.#relay?.answers.publish(this.subject, this.text, options);
    }
  }

  /** No answer. */
  drop(): void {
    this.#leave();
  }

  get #type(): string {
    return `${responsePrefix}${this.#form.type}_response`;
  }

  #send(response: object, isError: boolean, headers?: HeaderLines): void {
    this.#sendText(goJson(response), isError, headers);
  }

  #sendText(json: string, isError: boolean, headers: HeaderLines = []): void {
    if (!this.#leave()) {
      return;
    }
    this.onAnswered();
    if (this.account.isEnabled) {
      this.#count(isError);
    }
    this.#publish(json, headers);
    this.#audit(json);
  }

  /** Only of accounts that have JetStream. */
  #count(isError: boolean): void {
    for (const counts of [this.context.counts, this.account.counts]) {
      counts.total += 1;
      counts.errors += isError ? 1 : 0;
    }
  }

  /** What is for somebody else to answer is no request here. */
  #countInflight(change: number): void {
    if (!this.#isQuiet) {
      this.context.counts.inflight += change;
      this.account.counts.inflight += change;
    }
  }

  /** False: it was answered before. */
  #leave(): boolean {
    if (this.#isAnswered) {
      return false;
    }
    this.#isAnswered = true;
    this.#countInflight(-1);
    return true;
  }

  #publish(json: string, headers: HeaderLines = []): void {
    if (this.#reply !== "") {
      const options = headers.length === 0 ? undefined : { headers: headerBlock(headers) };
      const answers = this.#relay?.answers ?? this.account.accountClient;
      answers.publish(this.#reply, json, options);
    }
    if (this.#shownReply !== "") {
      this.context.watch.showAnswer(this.#shownReply, json);
    }
  }

  #audit(response: string): void {
    const { context, account } = this;
    if (this.#client === null && !account.accountClient.hasInterest(auditSubject)) {
      return;
    }
    const advisory = {
      type: auditType,
      id: context.newId(),
      timestamp: goTime(context.clock.wallNanos()),
      server: context.serverName,
      client: this.client,
      subject: this.subject,
      request: this.text === "" ? undefined : this.text,
      response,
      domain: context.domain === "" ? undefined : context.domain,
    };
    account.accountClient.publish(auditSubject, goJson(advisory));
  }
}

export function errorJson({ code, errCode, description }: ApiError): object {
  return { code, err_code: errCode, description };
}
