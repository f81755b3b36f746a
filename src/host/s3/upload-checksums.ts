// Computes the checksums that an object store verifies on an upload, a slice per turn. MD5 takes
// about 2 ms per MiB, so that of a large object is computed on another thread.

const sliceBytes = 1024 * 1024;

/** Replies to each slice with null, and to a null slice with the digest. */
const workerSource = `
  const hashers = new Map();
  self.onmessage = ({ data: [id, slice] }) => {
    const hasher = hashers.get(id) ?? new Bun.CryptoHasher("md5");
    slice === null ? hashers.delete(id) : hashers.set(id, hasher.update(slice));
    postMessage([id, slice === null ? hasher.digest("base64") : null]);
  };`;

export class UploadChecksums implements Disposable {
  #worker: Worker | null = null;
  /** Set if the thread has failed or was stopped. */
  #isWorkerGone = false;
  /** Receives the next reply for each running digest. */
  readonly #waiting: Map<number, (digest: string | null) => void> = new Map();
  #lastId = 0;

  /** In base64. */
  async crc32(bytes: Uint8Array): Promise<string> {
    let crc = 0;
    await eachSlice(bytes, (slice) => {
      crc = Bun.hash.crc32(slice, crc);
    });
    const digest = Buffer.alloc(4);
    digest.writeUInt32BE(crc);
    return digest.toString("base64");
  }

  /** In base64. */
  async md5(bytes: Uint8Array): Promise<string> {
    const digest = bytes.length > sliceBytes ? await this.#md5OnThread(bytes) : null;
    if (digest !== null) {
      return digest;
    }
    const hasher = new Bun.CryptoHasher("md5");
    await eachSlice(bytes, (slice) => hasher.update(slice));
    return hasher.digest("base64");
  }

  [Symbol.dispose](): void {
    this.#isWorkerGone = true;
    this.#worker?.terminate();
    for (const resolve of this.#waiting.values()) {
      resolve(null);
    }
  }

  /** Returns null if there is no thread. */
  async #md5OnThread(bytes: Uint8Array): Promise<string | null> {
    const id = ++this.#lastId;
    for (let at = 0; at < bytes.length && !this.#isWorkerGone; at += sliceBytes) {
      await this.#send(id, new Uint8Array(bytes.subarray(at, at + sliceBytes)));
    }
    const digest = this.#isWorkerGone ? null : await this.#send(id, null);
    this.#waiting.delete(id);
    return digest;
  }

  #send(id: number, slice: Uint8Array<ArrayBuffer> | null): Promise<string | null> {
    const { promise, resolve } = Promise.withResolvers<string | null>();
    this.#waiting.set(id, resolve);
    try {
      this.#worker ??= this.#startWorker();
      this.#worker.postMessage([id, slice], slice === null ? [] : [slice.buffer]);
    } catch {
      this[Symbol.dispose]();
    }
    return promise;
  }

  #startWorker(): Worker {
    const source = new Blob([workerSource], { type: "text/javascript" });
    const worker = new Worker(URL.createObjectURL(source), { smol: true });
    worker.onmessage = ({ data: [id, digest] }): void => this.#waiting.get(id)?.(digest);
    worker.onerror = (): void => this[Symbol.dispose]();
    return worker;
  }
}

async function eachSlice(bytes: Uint8Array, visit: (slice: Uint8Array) => void): Promise<void> {
  for (let at = 0; at < bytes.length; at += sliceBytes) {
    if (at > 0) {
      await new Promise(setImmediate);
    }
    visit(bytes.subarray(at, at + sliceBytes));
  }
}
