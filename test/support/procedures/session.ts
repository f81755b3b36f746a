// Uses JetStream as one user of a real or simulated server, and connects again after a restart.

import assert from "node:assert/strict";
import { concatBytes } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { apiErrorCode, requestApi } from "../../../src/client/api-request.ts";
import { type ClientConnection, noRespondersError } from "../../../src/client/client-connection.ts";
import { dialServer } from "../../../src/client/dial-server.ts";
import { defaultTls } from "../../../src/host/network/bun-http-client.ts";
import type { Host } from "../../../src/ports/host.ts";
import type { Json } from "../nats-stores/api-session.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Backup {
  readonly config: object;
  readonly state: object;
  readonly bytes: Uint8Array;
}

const timeoutMillis = 60_000;
const pollMillis = 200;
const empty: Uint8Array = new Uint8Array(0);

/** Polls on the host's clock, and returns whether the condition became true in time. */
export async function becomesTrue(
  { clock, timers }: Host,
  condition: () => boolean | Promise<boolean>,
  maxMillis: number = timeoutMillis,
): Promise<boolean> {
  const end = clock.monotonicMillis() + maxMillis;
  while (!(await condition())) {
    if (clock.monotonicMillis() >= end) {
      return false;
    }
    await new Promise<void>((resolve) => timers.after(pollMillis, resolve));
  }
  return true;
}

export class Session {
  readonly host: Host;
  readonly #address: Address;
  readonly #user: string;
  #client: ClientConnection | null = null;

  constructor(host: Host, address: Address, user: string) {
    this.host = host;
    this.#address = address;
    this.#user = user;
  }

  async client(): Promise<ClientConnection> {
    if (this.#client === null || this.#client.isClosed) {
      const target = { ...this.#address, tls: defaultTls, tlsMode: "optional" } as const;
      this.#client = await dialServer(this.host, target);
      const joined = await this.#client.join({ user: this.#user, pass: this.#user }, "_INBOX");
      assert.ok(joined.ok, `${this.#user} cannot log in`);
    }
    return this.#client;
  }

  /** Repeats only a request that certainly had no effect, so that it causes no duplicate. */
  async request(subject: string, body: string): Promise<Json> {
    const request = { subject, payload: utf8Bytes(body), timeoutMillis };
    let reply: Json;
    await becomesTrue(this.host, async () => {
      reply = await requestApi(await this.client(), request);
      const { code, description } = reply.refusal ?? {};
      return code !== apiErrorCode.unavailable && description !== noRespondersError;
    });
    assert.ok(reply.ok, `${subject}: ${reply.refusal?.description}`);
    return reply.value;
  }

  api(subject: string, body?: object): Promise<Json> {
    return this.request(`$JS.API.${subject}`, body === undefined ? "" : JSON.stringify(body));
  }

  /** Waits until the stream has a leader and has reached the sequence. */
  async untilStored(stream: string, sequence: number): Promise<void> {
    const request = {
      subject: `$JS.API.STREAM.INFO.${stream}`,
      payload: empty,
      timeoutMillis: 3000,
    };
    const isStored = async (): Promise<boolean> => {
      const { value }: Json = await requestApi(await this.client(), request);
      return (
        value?.state.last_seq >= sequence && (!value.cluster?.replicas || !!value.cluster.leader)
      );
    };
    assert.ok(await becomesTrue(this.host, isStored), `${stream} did not reach ${sequence}`);
  }

  async backUp(stream: string): Promise<Backup> {
    const client = await this.client();
    const inbox = client.newInbox();
    const chunks: Uint8Array[] = [];
    using _subscription = client.subscribe(inbox, {
      onError: assert.fail,
      onMessage: ({ payload, reply }) => {
        chunks.push(payload.slice());
        if (reply !== "") {
          client.post({ subject: reply, payload: empty });
        }
      },
    });
    const { config, state } = await this.api(`STREAM.SNAPSHOT.${stream}`, {
      deliver_subject: inbox,
    });
    const isComplete = (): boolean => chunks.at(-1)?.length === 0;
    assert.ok(await becomesTrue(this.host, isComplete), `the backup of ${stream} did not end`);
    return { config, state, bytes: concatBytes(chunks) };
  }

  async restore(stream: string, { config, state, bytes }: Backup): Promise<void> {
    const { deliver_subject: subject } = await this.api(`STREAM.RESTORE.${stream}`, {
      config,
      state,
    });
    await (await this.client()).request({ subject, payload: bytes, timeoutMillis });
    await this.request(subject, "");
  }
}
