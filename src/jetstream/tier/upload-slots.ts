// Bounds the uploads that all streams of a server run at once, and the memory that their objects
// take. Streams wait in order.

const maxUploads = 16;
const maxUploadingBytes: number = 128 * 1024 * 1024;

interface Request {
  readonly bytes: number;
  readonly onGranted: () => void;
}

export class UploadSlots {
  /** Each stream has at most one request. */
  readonly #waiting: Set<Request> = new Set();
  readonly #granted: Set<Request> = new Set();
  #bytes = 0;

  /**
   * `onGranted` may be called at once. Disposing of the result frees the slot, or withdraws the
   * request.
   */
  take(bytes: number, onGranted: () => void): Disposable {
    const request = { bytes, onGranted };
    this.#waiting.add(request);
    this.#grant();
    return {
      [Symbol.dispose]: (): void => {
        this.#waiting.delete(request);
        this.#bytes -= this.#granted.delete(request) ? bytes : 0;
        this.#grant();
      },
    };
  }

  #grant(): void {
    for (const request of this.#waiting) {
      const { size } = this.#granted;
      if (size >= maxUploads || (size > 0 && this.#bytes + request.bytes > maxUploadingBytes)) {
        return;
      }
      this.#waiting.delete(request);
      this.#granted.add(request);
      this.#bytes += request.bytes;
      request.onGranted();
    }
  }
}
