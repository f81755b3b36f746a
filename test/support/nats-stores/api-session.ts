// Sends JetStream requests as one user of a deployment, and returns the replies as plain JSON.

import { connect, headers, type Msg, type NatsConnection } from "@nats-io/transport-node";
import { waitUntil } from "../wait-until.ts";

// biome-ignore lint/suspicious/noExplicitAny: replies are compared as a whole, and only a few fields are read
export type Json = any;

export class ApiSession implements AsyncDisposable {
  readonly connection: NatsConnection;

  private constructor(connection: NatsConnection) {
    this.connection = connection;
  }

  static async open(url: string, user: string): Promise<ApiSession> {
    return new ApiSession(await connect({ servers: url, user, pass: user, reconnect: false }));
  }

  /** Repeats the request while a cluster has no leader for it. */
  api(subject: string, body?: object): Promise<Json> {
    return this.#request(`$JS.API.${subject}`, body === undefined ? "" : JSON.stringify(body), {});
  }

  async require(subject: string, body?: object): Promise<Json> {
    const reply = await this.api(subject, body);
    if (reply.error !== undefined) {
      throw new Error(`${subject}: ${reply.error.description}`);
    }
    return reply;
  }

  publish(
    subject: string,
    body: string | Uint8Array,
    fields: Record<string, string> = {},
  ): Promise<Json> {
    return this.#request(subject, body, fields);
  }

  #request(
    subject: string,
    body: string | Uint8Array,
    fields: Record<string, string>,
  ): Promise<Json> {
    const block = headers();
    for (const [name, value] of Object.entries(fields)) {
      block.set(name, value);
    }
    const options = {
      timeout: 10_000,
      ...(Object.keys(fields).length > 0 ? { headers: block } : {}),
    };
    const attempt = async (): Promise<Json> => {
      const reply = (
        await this.connection.request(subject, body, options).catch(() => null)
      )?.json<Json>();
      return reply?.error?.err_code === 10008 ? null : (reply ?? null);
    };
    return waitUntil(`a reply to ${subject}`, attempt, 40_000);
  }

  /** Returns null if the consumer has no message to deliver. */
  async next(stream: string, consumer: string): Promise<Msg | null> {
    const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
    const options = { timeout: 10_000, noMux: true };
    const pull = (): Promise<Msg | null> =>
      this.connection.request(subject, '{"batch":1,"no_wait":true}', options).catch(() => null);
    const message = await waitUntil(`a reply to ${subject}`, pull, 40_000);
    return message.reply ? message : null;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.connection.close();
  }
}
