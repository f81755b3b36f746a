// Defines how a large in-memory structure is saved and loaded in pieces, so that neither needs a
// second copy of it or a long turn.

/**
 * The serialized state of a structure at one moment. Later changes to the structure do not affect
 * it.
 */
export interface ByteSnapshot extends Disposable {
  readonly byteLength: number;
  /** May be iterated once. Each part is valid until the next one is requested. */
  parts(): Iterable<Uint8Array>;
}

export interface ByteSource {
  /**
   * Returns the next `length` bytes, valid until the next call, or null if there are not enough.
   */
  take(length: number): Uint8Array | null;
  /** Fills `into` with the next bytes. Returns false if there are not enough. */
  takeInto(into: Uint8Array): boolean;
}

/** Concatenates snapshots, and arrays that do not change any more. */
export function joinedSnapshot(pieces: readonly (ByteSnapshot | Uint8Array)[]): ByteSnapshot {
  return {
    byteLength: pieces.reduce((sum, piece) => sum + piece.byteLength, 0),
    *parts(): Iterable<Uint8Array> {
      for (const piece of pieces) {
        yield* piece instanceof Uint8Array ? [piece] : piece.parts();
      }
    },
    [Symbol.dispose](): void {
      for (const piece of pieces) {
        if (!(piece instanceof Uint8Array)) {
          piece[Symbol.dispose]();
        }
      }
    },
  };
}

export function numberBytes(...values: readonly number[]): Uint8Array {
  return new Uint8Array(Float64Array.from(values).buffer);
}

/** Reads one number of `numberBytes`. Returns null unless it is a whole number. */
export function takeNumber(source: ByteSource): number | null {
  const bytes = source.take(8);
  if (bytes === null) {
    return null;
  }
  const value = new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0, true);
  return Number.isSafeInteger(value) && value >= 0 ? value : null;
}
