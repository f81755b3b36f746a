// Implements a minimal replicated state machine: a key-value map, saved in one file that is
// replaced periodically.

import { concatBytes, utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import type {
  CommittedEntry,
  ReplicatedState,
  SnapshotSource,
  SnapshotTarget,
} from "../../../src/replication/replicated-state.ts";
import { ReplacedFile } from "../../../src/storage/file/replaced-file.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";

const savedEvery = 20;
const pieceBytes = 300;

interface Content {
  readonly index: number;
  readonly values: readonly (readonly [string, string])[];
}

export interface Put {
  readonly key: string;
  readonly value: string;
}

export function encodePut(put: Put): Uint8Array {
  return utf8Bytes(JSON.stringify(put));
}

export class KeyValueState implements ReplicatedState {
  readonly appliesInSlices = true;
  readonly values: Map<string, string> = new Map();
  index = 0;
  durableIndex = 0;
  /** 0 if this replica is not the leader. */
  leadingTerm = 0;
  fault: string | null = null;
  onApplied: (entries: readonly CommittedEntry[], index: number) => void = () => undefined;
  readonly #file: ReplacedFile;
  #isSaving = false;

  constructor(deps: LogDeps, directory: string, name: string) {
    this.#file = new ReplacedFile(deps, directory, name, () => this.#bytes());
    const bytes = this.#file.read();
    if (bytes !== null) {
      this.#become(bytes);
      this.durableIndex = this.index;
    }
  }

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    for (const entry of entries) {
      if (entry.index > this.index) {
        const { key, value } = JSON.parse(utf8Text(entry.bytes)) as Put;
        this.values.set(key, value);
      }
    }
    this.index = Math.max(this.index, index);
    this.onApplied(entries, index);
    if (this.index - this.durableIndex >= savedEvery) {
      this.makeDurable();
    }
    return true;
  }

  /** Destroys the entries, so that any later use of them fails a test. */
  release(entries: readonly CommittedEntry[]): void {
    for (const { bytes } of entries) {
      bytes.fill(0);
    }
  }

  makeDurable(): void {
    if (!this.#isSaving && this.durableIndex < this.index) {
      this.#save(() => undefined);
    }
  }

  lead(term: number): void {
    this.leadingTerm = term;
    this.fault = null;
  }

  stopLeading(): void {
    this.leadingTerm = 0;
  }

  halted(reason: string): void {
    this.fault = reason;
  }

  openSnapshot(): SnapshotSource {
    const bytes = this.#bytes();
    let at = 0;
    return {
      next: () => {
        const piece = bytes.subarray(at, at + pieceBytes);
        at += piece.length;
        return piece.length === 0 ? null : piece;
      },
      close: () => undefined,
    };
  }

  receiveSnapshot(): SnapshotTarget {
    const pieces: Uint8Array[] = [];
    return {
      add: (piece) => {
        pieces.push(piece);
      },
      finish: (onDone) => {
        this.#become(concatBytes(pieces));
        this.#save(onDone);
      },
      abandon: () => undefined,
    };
  }

  #bytes(): Uint8Array {
    const content: Content = { index: this.index, values: [...this.values] };
    return utf8Bytes(JSON.stringify(content));
  }

  #become(bytes: Uint8Array): void {
    const { index, values } = JSON.parse(utf8Text(bytes)) as Content;
    this.index = index;
    this.values.clear();
    for (const [key, value] of values) {
      this.values.set(key, value);
    }
  }

  #save(onDone: (isDurable: boolean) => void): void {
    this.#isSaving = true;
    const { index } = this;
    this.#file.replace((failure) => {
      this.#isSaving = false;
      if (failure === null) {
        this.durableIndex = Math.max(this.durableIndex, index);
      }
      onDone(failure === null);
    });
  }
}
