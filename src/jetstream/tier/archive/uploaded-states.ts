// Tracks the newest state of a stream whose messages are all uploaded, which is the state that the
// next manifest describes.

import type { MessageStore } from "../../store/message-store.ts";
import type { RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { type ArchivedState, captureState, isOnlyAppendedTo } from "./archived-state.ts";

export interface UploadedStatesDeps {
  readonly store: MessageStore;
  readonly tier: StoreTier;
  /** The stream's current configuration, in its on-disk format. */
  readonly description: () => Uint8Array;
  /**
   * The stream's positions in its mirror or sources after its last message. Null if it has none, or
   * does not know them yet.
   */
  readonly origins: () => Uint8Array | null;
  /**
   * Whether a state may end at any message, although the oldest messages have been removed since,
   * or have not.
   */
  readonly mayEndAnywhere: (isHeadRemoved: boolean) => boolean;
}

const noBytes: Uint8Array = new Uint8Array(0);

export class UploadedStates {
  readonly #deps: UploadedStatesDeps;
  /** The newest state whose messages are all uploaded. Null until one is known. */
  #state: ArchivedState | null = null;
  /** The state that the object in progress completes. */
  #captured: ArchivedState | null = null;
  /** Whether `#state` lacks messages that the stream had at the time. */
  #isInexact = false;

  /** `isNewArchive` means that no earlier epoch can have left a manifest. */
  constructor(deps: UploadedStatesDeps, isNewArchive: boolean) {
    this.#deps = deps;
    if (isNewArchive && deps.tier.uploadedSequence === 0) {
      this.#state = this.#capture(0, noBytes);
    }
  }

  get newest(): ArchivedState | null {
    return this.#state;
  }

  /** Whether the state is unknown or inexact, or lacks an uploaded object. */
  get isBehind(): boolean {
    const state = this.#state;
    return (
      state === null || state.lastSequence < this.#deps.tier.uploadedSequence || this.#isInexact
    );
  }

  get listsInUse(): readonly (readonly RemoteObject[])[] {
    return [this.#state?.objects ?? [], this.#captured?.objects ?? []];
  }

  /** Takes the state of an earlier manifest, unless a newer one is known. */
  inherit(state: ArchivedState): void {
    this.#state ??= state;
  }

  /** Called in the step in which the object in progress has taken the stream's last message. */
  caughtUp(): void {
    this.#captured = this.#captureNow();
  }

  /** The object in progress has been committed, or with null, never will be. */
  settle(committed: RemoteObject | null): void {
    const captured = this.#captured;
    this.#captured = null;
    if (committed !== null && captured !== null) {
      this.#state = { ...captured, objects: [...captured.objects, committed] };
      this.#isInexact = false;
    } else if (committed !== null) {
      this.#extendState();
    }
  }

  /** Takes the store's present objects as the state, although there may be a backlog. */
  takeUploaded(): void {
    const { store, tier } = this.#deps;
    const last = Math.max(
      tier.uploadedSequence,
      store.state.firstSequence - 1,
      this.#state?.lastSequence ?? 0,
    );
    this.#state = this.#capture(last, this.#state?.origins ?? noBytes);
    this.#isInexact = true;
  }

  /** Takes the stream's present state if it has no backlog. */
  refresh(ignoresBacklog: boolean): void {
    const { store, tier } = this.#deps;
    const hasBacklog = store.nextPresent(tier.uploadedSequence + 1) <= store.state.lastSequence;
    const current = hasBacklog || this.#captured !== null ? null : this.#captureNow();
    if (current !== null) {
      this.#state = current;
      this.#isInexact = false;
    } else if (ignoresBacklog && this.#captured === null) {
      this.takeUploaded();
    }
  }

  #capture(lastSequence: number, origins: Uint8Array): ArchivedState {
    const { store, description } = this.#deps;
    return captureState(store, lastSequence, { description: description(), origins });
  }

  /**
   * Returns null while other replicas are asked for damaged messages, which the state would declare
   * removed.
   */
  #captureNow(): ArchivedState | null {
    const { store, origins } = this.#deps;
    return (store.integrity?.awaited.size ?? 0) > 0
      ? null
      : this.#capture(store.state.lastSequence, origins() ?? this.#state?.origins ?? noBytes);
  }

  /**
   * While a large backlog is uploaded, the manifest of a stream that only grows follows each
   * object.
   */
  #extendState(): void {
    const { store, tier, mayEndAnywhere } = this.#deps;
    const state = this.#state;
    if (
      state !== null &&
      state.lastSequence < tier.uploadedSequence &&
      mayEndAnywhere(state.messages > 0 && store.state.firstSequence > state.firstSequence) &&
      isOnlyAppendedTo(state, store)
    ) {
      this.#state = this.#capture(tier.uploadedSequence, state.origins);
    }
  }
}
