// Sends the JetStream API requests of the backup commands, and repeats work that an election or a
// restart has interrupted.

import { backoffMillis } from "../base/backoff.ts";
import { pushAll } from "../base/lists.ts";
import { ServerError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { type ApiFailure, apiErrorCode, requestApi } from "../client/api-request.ts";
import {
  type ClientConnection,
  noRespondersError,
  timeoutError,
} from "../client/client-connection.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import { type BackupDeps, backupError } from "./backup-deps.ts";

const timeoutMillis = 10_000;
const retryMillis = { first: 100, max: 2000 };
/** No attempt begins later than this after the first failure. */
const maxRetryMillis = 10_000;
const temporaryCodes: readonly (number | null)[] = [
  apiErrorCode.unavailable,
  apiErrorCode.notLeader,
  apiErrorCode.restoredNameInUse,
];

/** A request or transfer has failed, but the connection and the directory are usable. */
export class RequestError extends ServerError {
  /** The response's `err_code`, if it has one. */
  readonly apiCode: number | null;
  readonly isTemporary: boolean;

  constructor({ code, description }: ApiFailure, isTemporary: boolean) {
    super("backup", description);
    this.apiCode = code;
    this.isTemporary = isTemporary;
  }
}

export interface ListedStream {
  readonly name: string;
  /** The stream's info. It has no fields if the stream had no leader. */
  readonly info: Fields;
}

export interface BackupLogin {
  readonly client: ClientConnection;
  /** The prefix of JetStream API subjects. */
  readonly prefix: string;
  /** "" if the server does not report it. */
  readonly account: string;
}

export class BackupApi {
  readonly deps: BackupDeps;
  readonly login: BackupLogin;

  constructor(deps: BackupDeps, login: BackupLogin) {
    this.deps = deps;
    this.login = login;
  }

  /** Rejects with RequestError, or with another ServerError if the connection is closed. */
  async request(
    name: string,
    body: JsonObject,
    headers: Uint8Array = new Uint8Array(0),
  ): Promise<JsonObject> {
    const { client, prefix } = this.login;
    const payload = utf8Bytes(JSON.stringify(body));
    const request = { subject: `${prefix}.${name}`, payload, headers, timeoutMillis };
    const reply = await requestApi(client, request, parseRelayedObject);
    if (!reply.ok) {
      throw this.failure(reply.refusal);
    }
    return reply.value;
  }

  failure(failure: ApiFailure, isTemporary = false): ServerError {
    const { code, description } = failure;
    const isUnanswered = description === timeoutError || description === noRespondersError;
    return this.login.client.isClosed
      ? backupError(`the connection was lost: ${description}`)
      : new RequestError(failure, isTemporary || isUnanswered || temporaryCodes.includes(code));
  }

  async retrying<Value>(work: () => Promise<Value>): Promise<Value> {
    const { clock, timers } = this.deps;
    let endMillis: number | null = null;
    for (let attempt = 0; ; attempt++) {
      try {
        return await work();
      } catch (failure) {
        endMillis ??= clock.monotonicMillis() + maxRetryMillis;
        const isTemporary = failure instanceof RequestError && failure.isTemporary;
        if (!isTemporary || clock.monotonicMillis() > endMillis) {
          throw failure;
        }
      }
      const millis = backoffMillis(retryMillis.first, retryMillis.max, attempt);
      await new Promise<void>((resolve) => timers.after(millis, resolve));
    }
  }

  /** Lists again if the number of streams changes between two pages, because one may be skipped. */
  listStreams(): Promise<readonly ListedStream[]> {
    return this.retrying(async () => {
      const streams: ListedStream[] = [];
      for (let total: number | null = null; streams.length < (total ?? 1);) {
        const page = new Fields(await this.request("STREAM.LIST", { offset: streams.length }));
        const listed = streamsIn(page);
        total ??= page.number("total", 0);
        if (total !== page.number("total", 0) || (listed.length === 0 && total > 0)) {
          throw this.failure({ code: null, description: "the list of streams is changing" }, true);
        }
        pushAll(streams, listed);
      }
      return [...new Map(streams.map((stream) => [stream.name, stream])).values()];
    });
  }

  async hasStream(name: string): Promise<boolean> {
    try {
      await this.retrying(() => this.request(`STREAM.INFO.${name}`, {}));
      return true;
    } catch (failure) {
      if (failure instanceof RequestError && failure.apiCode === apiErrorCode.noStream) {
        return false;
      }
      throw failure;
    }
  }
}

function streamsIn(page: Fields): readonly ListedStream[] {
  const infos = page.array("streams").flatMap((one) => (isJsonObject(one) ? new Fields(one) : []));
  const unavailable = new Set([
    ...page.strings("missing"),
    ...Object.keys(page.object("offline") ?? {}),
  ]);
  return [
    ...infos.map((info) => ({ name: String(info.object("config")?.["name"]), info })),
    ...[...unavailable].map((name) => ({ name, info: new Fields({}) })),
  ];
}
