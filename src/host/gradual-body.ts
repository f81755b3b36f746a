// Streams an HTTP response body that is generated lazily, a few pieces per turn and no faster than the client reads.

import { loopTurns } from "./loop-turns.ts";

/** The number of characters collected before they are sent as one chunk. */
const partLength = 64 * 1024;

const { work } = loopTurns;

/** Returns a plain string if the text fits in one part and the current turn, and a stream otherwise. */
export function bodyOf(text: string | Iterable<string>): string | ReadableStream<Uint8Array> {
  if (typeof text === "string") {
    return text;
  }
  const pieces = text[Symbol.iterator]();
  const first = new Part();
  while (!first.isFull && !work.isSpent) {
    if (!first.take(pieces)) {
      return first.text;
    }
  }
  return streamOf(pieces, first);
}

class Part {
  text = "";

  get isFull(): boolean {
    return this.text.length >= partLength;
  }

  /** Appends the next piece. Returns false if there are no more. */
  take(pieces: Iterator<string>): boolean {
    const piece = pieces.next();
    if (piece.done !== true) {
      this.text += piece.value;
    }
    return piece.done !== true;
  }
}

function streamOf(pieces: Iterator<string>, first: Part): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder();
  let part = first;
  let isRead = true;
  /** Fills and sends the current part. Returns true if it needs another turn. */
  const goOn = (controller: ReadableStreamDefaultController<Uint8Array>): boolean => {
    let isOver = !isRead;
    while (!part.isFull && !isOver && !work.isSpent) {
      isOver = !part.take(pieces);
    }
    if (!part.isFull && !isOver) {
      return true;
    }
    if (isRead && part.text !== "") {
      controller.enqueue(encoder.encode(part.text));
    }
    part = new Part();
    if (isRead && isOver) {
      controller.close();
    }
    return false;
  };
  return new ReadableStream<Uint8Array>({
    pull: (controller): Promise<void> =>
      new Promise((resolve) => {
        work.add(() => {
          const needsMore = goOn(controller);
          if (!needsMore) {
            resolve();
          }
          return needsMore;
        });
      }),
    // The client has disconnected.
    cancel: (): void => {
      isRead = false;
      pieces.return?.();
    },
  });
}
