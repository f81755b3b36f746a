// Sends the JetStream API requests of the backup commands, and repeats work that an election or a
// restart has interrupted.

import { accepted } from "../base/result.ts";
import { ServerError } from "../base/server-error.ts";
import {
  type ApiFailure,
  apiErrorCode,
  isElectionError,
  requestApi,
} from "../client/api-request.ts";
import {
  type ClientConnection,
  noRespondersError,
  timeoutError,
} from "../client/client-connection.ts";
import { JetStreamClient } from "../client/jetstream-client.ts";
import { readPagedList } from "../client/paged-list.ts";
import { RetryPeriod } from "../client/retry-period.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import { type BackupDeps, backupError } from "./backup-deps.ts";

const timeoutMillis = 10_000;
/** No attempt begins later than this after the first failure. */
const maxRetryMillis = 10_000;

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
  readonly #jetStream: JetStreamClient;

  constructor(deps: BackupDeps, login: BackupLogin) {
    this.deps = deps;
    this.login = login;
    this.#jetStream = new JetStreamClient({
      send: (request) => requestApi(login.client, request, parseRelayedObject),
      prefix: login.prefix,
      timeoutMillis,
    });
  }

  /** Rejects with RequestError, or with another ServerError if the connection is closed. */
  async request(name: string, body: JsonObject, headers?: Uint8Array): Promise<JsonObject> {
    const reply = await this.#jetStream.requestOnce(name, body, headers);
    if (!reply.ok) {
      throw this.failure(reply.refusal);
    }
    return reply.value;
  }

  failure(failure: ApiFailure, isTemporary = false): ServerError {
    const { code, description } = failure;
    const isUnanswered = description === timeoutError || description === noRespondersError;
    const mayPass = isElectionError(failure) || code === apiErrorCode.restoredNameInUse;
    return this.login.client.isClosed
      ? backupError(`the connection was lost: ${description}`)
      : new RequestError(failure, isTemporary || isUnanswered || mayPass);
  }

  /** Repeats whole steps instead of requests, because each snapshot needs a new inbox. */
  async retrying<Value>(work: () => Promise<Value>): Promise<Value> {
    let period: RetryPeriod | null = null;
    for (;;) {
      try {
        return await work();
      } catch (failure) {
        period ??= new RetryPeriod(this.deps, maxRetryMillis);
        if (!(failure instanceof RequestError && failure.isTemporary) || period.isOver) {
          throw failure;
        }
        await period.delay();
      }
    }
  }

  listStreams(): Promise<readonly ListedStream[]> {
    return this.retrying(async () => {
      const streams = await readPagedList(
        async (offset) => accepted(new Fields(await this.request("STREAM.LIST", { offset }))),
        (page) => streamsIn(page).map((stream) => [stream.name, stream] as const),
      );
      if (!streams.ok) {
        throw this.failure(streams.refusal, true);
      }
      return streams.value;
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
