// Assembles a message's frame in a buffer that is reused, for the fabric to copy at once.

/** A larger frame gets a buffer of its own. */
const sharedBytes = 64 * 1024;
/** The views of frames up to this length are kept, because creating one costs more than filling it. */
const longestKeptView = 1024;

export class FrameBuffer {
  readonly #shared: Uint8Array = new Uint8Array(sharedBytes);
  readonly #views: (Uint8Array | undefined)[] = new Array(longestKeptView + 1);

  /** Returns `head`, the payload and `tail` as one range, which is valid until the next call. Both texts are byte text. */
  join(head: string, payload: Uint8Array, tail = ""): Uint8Array {
    const length = head.length + payload.length + tail.length;
    const bytes = this.#bufferOf(length);
    writeText(head, bytes, 0);
    bytes.set(payload, head.length);
    writeText(tail, bytes, length - tail.length);
    return bytes;
  }

  #bufferOf(length: number): Uint8Array {
    if (length > longestKeptView) {
      return length <= sharedBytes ? this.#shared.subarray(0, length) : new Uint8Array(length);
    }
    this.#views[length] ??= this.#shared.subarray(0, length);
    return this.#views[length];
  }
}

function writeText(text: string, bytes: Uint8Array, start: number): void {
  for (let at = 0; at < text.length; at++) {
    bytes[start + at] = text.charCodeAt(at);
  }
}
