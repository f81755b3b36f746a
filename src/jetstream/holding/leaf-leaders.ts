// On a server of a hub, lists the streams that are led at the other end of its leaf node links.

import type { HeldStream } from "./held-stream.ts";
import type { NoticeLink } from "./notice.ts";

/** The memory for the streams that one leaf node announces to its hub. The hub does not hide a crash for further ones. */
const maxAnnouncedBytes = 2 * 1024 * 1024;
const overheadBytes = 64;

interface Announced {
  readonly streams: Map<string, HeldStream>;
  bytes: number;
}

/** The ids are those of the hub, which include the leaf cluster. */
export class LeafLeaders {
  readonly #byLink: Map<NoticeLink, Announced> = new Map();
  readonly #byId: Map<string, Announced> = new Map();

  add(link: NoticeLink, id: string, stream: HeldStream): void {
    this.delete(id);
    const announced = this.#byLink.get(link) ?? { streams: new Map(), bytes: 0 };
    const bytes = announced.bytes + bytesOf(id, stream);
    if (bytes <= maxAnnouncedBytes) {
      announced.streams.set(id, stream);
      announced.bytes = bytes;
      this.#byLink.set(link, announced);
      this.#byId.set(id, announced);
    }
  }

  /** With `link`, only if the stream is still led there. */
  delete(id: string, link?: NoticeLink): void {
    const announced = link === undefined ? this.#byId.get(id) : this.#byLink.get(link);
    const stream = announced?.streams.get(id);
    if (announced !== undefined && stream !== undefined) {
      announced.streams.delete(id);
      announced.bytes -= bytesOf(id, stream);
      this.#byId.delete(id);
    }
  }

  /** Removes and returns the streams of a link. */
  take(link: NoticeLink): ReadonlyMap<string, HeldStream> {
    const streams = this.#byLink.get(link)?.streams ?? new Map<string, HeldStream>();
    this.#byLink.delete(link);
    for (const id of streams.keys()) {
      this.#byId.delete(id);
    }
    return streams;
  }
}

function bytesOf(id: string, { subjects }: HeldStream): number {
  return [id, ...subjects].reduce((sum, one) => sum + overheadBytes + 2 * one.length, 0);
}
