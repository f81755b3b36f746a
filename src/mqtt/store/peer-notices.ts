// Exchanges notices with the other servers that serve an account's MQTT clients: how far the
// session log has been written, which clients have connected, and that this server is alive.
// Notices are not stored, and losing one loses no data.

import { utf8Length } from "../../base/text.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { internalPrefix } from "../message/topics.ts";
import { type Codec, count, decode, encode, listOf, record, text } from "./record-codec.ts";
import type { StreamClient } from "./stream-client.ts";

/** A notice is sent early when its client ids have reached this size. */
const noticeBytes = 64 * 1024;

export interface Arrival {
  readonly client: string;
  /** The wall time of its CONNECT. */
  readonly atMillis: number;
}

export interface Notice {
  readonly server: string;
  readonly applied: number;
  readonly arrivals: readonly Arrival[];
}

const noticeCodec: Codec<Notice> = record({
  server: text,
  applied: count,
  arrivals: listOf(record({ client: text, atMillis: count })),
});

export interface PeerNoticesDeps {
  readonly client: InternalClient;
  readonly streams: StreamClient;
  readonly logId: string;
  readonly server: string;
  applied(): number;
  onNotice(notice: Notice): void;
}

export class PeerNotices implements Disposable {
  readonly #deps: PeerNoticesDeps;
  readonly #subject: string;
  readonly #subscription: Disposable;
  #arrivals: Arrival[] = [];
  #bytes = 0;
  #isWanted = false;

  constructor(deps: PeerNoticesDeps) {
    this.#deps = deps;
    this.#subject = `${internalPrefix}notice.${deps.logId}`;
    this.#subscription = deps.client.subscribe(this.#subject, {
      deliver: ({ body }) => {
        const notice = decode(noticeCodec, body);
        if (notice !== null && notice.server !== deps.server) {
          deps.onNotice(notice);
        }
      },
    });
  }

  [Symbol.dispose](): void {
    this.#subscription[Symbol.dispose]();
  }

  /** Stops receiving notices, and returns whether another server still receives them. */
  leave(): boolean {
    this[Symbol.dispose]();
    return this.#deps.client.hasListener(this.#subject);
  }

  /** Sends a notice at the end of the turn. */
  announce(arrival?: Arrival): void {
    if (arrival !== undefined) {
      this.#arrivals.push(arrival);
      this.#bytes += utf8Length(arrival.client);
    }
    if (this.#bytes >= noticeBytes) {
      this.#send();
    } else if (!this.#isWanted) {
      this.#isWanted = true;
      this.#deps.streams.soon(() => this.#send());
    }
  }

  #send(): void {
    const { client, server, applied } = this.#deps;
    const notice = encode(noticeCodec, { server, applied: applied(), arrivals: this.#arrivals });
    this.#isWanted = false;
    this.#arrivals = [];
    this.#bytes = 0;
    client.publish(this.#subject, notice);
  }
}
