// Wraps a client with requests that wait for interest to propagate and for leaders to be elected.

import { headers, type Msg, type MsgHdrs, type NatsConnection } from "@nats-io/transport-node";
import { waitUntil } from "../wait-until.ts";

type Json = Readonly<Record<string, unknown>>;

/** Repeats an attempt until it neither throws nor returns false, null or undefined. */
export async function eventually<T>(
  what: string,
  attempt: () => T | false | null | undefined | Promise<T | false | null | undefined>,
): Promise<T> {
  let cause: unknown = null;
  const guarded = (): Promise<T | false | null | undefined> =>
    Promise.try(attempt).catch((failure) => {
      cause = failure;
      return null;
    });
  return await waitUntil(what, guarded, 40_000, 50).catch(() => {
    throw new Error(`${what} did not succeed: ${cause}`);
  });
}

/** Returns the value at a path such as "state.messages". */
export function field(json: unknown, path: string): unknown {
  return path.split(".").reduce((value, key) => (value as Json | undefined)?.[key], json);
}

export function headersOf(fields: Readonly<Record<string, string>>): MsgHdrs {
  const result = headers();
  for (const [key, value] of Object.entries(fields)) {
    result.set(key, value);
  }
  return result;
}

export class Probe {
  readonly connection: NatsConnection;

  constructor(connection: NatsConnection) {
    this.connection = connection;
  }

  /** Returns a list that grows as messages arrive. */
  collect(subject: string, queue = ""): Msg[] {
    const messages: Msg[] = [];
    this.connection.subscribe(subject, {
      queue,
      callback: (error, message) => void (error ?? messages.push(message)),
    });
    return messages;
  }

  /** Publishes until a message arrives in the list, and returns that message. */
  reach(subject: string, received: readonly Msg[]): Promise<Msg> {
    const body = crypto.randomUUID();
    return eventually(`a publish to ${subject}`, () => {
      this.connection.publish(subject, body);
      return received.find((one) => one.string() === body);
    });
  }

  /** Repeats the request until the reply is neither an error nor a status. */
  request(subject: string, body = "", fields: Record<string, string> = {}): Promise<Msg> {
    const options = Object.keys(fields).length === 0 ? {} : { headers: headersOf(fields) };
    return eventually(subject, async () => {
      const reply = await this.connection.request(subject, body, {
        timeout: 5000,
        noMux: true,
        ...options,
      });
      if (reply.headers?.hasError || reply.string().includes('"error":')) {
        throw new Error(reply.headers?.status || reply.string());
      }
      return reply;
    });
  }

  async api(subject: string, body: object = {}): Promise<Json> {
    return (await this.request(`$JS.API.${subject}`, JSON.stringify(body))).json();
  }
}
