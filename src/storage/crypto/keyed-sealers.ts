// Creates a sealer for each asset, with its own data key that is wrapped by the server's key. A
// data key wrapped by the previous server key is rewrapped with the current one. The asset's owner
// stores the wrapped key.

import type { S2Codec } from "../../ports/compression.ts";
import type { CipherName, Ciphers } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";
import { newAssetKey, ServerKey } from "./asset-key.ts";
import { AssetSealer } from "./asset-sealer.ts";
import { SealError, type Sealer, type SealerSource, type SealRequest } from "./sealing.ts";

export interface KeyedSealersOptions {
  readonly ciphers: Ciphers;
  readonly random: Random;
  readonly s2: S2Codec;
  /**
   * Null disables encryption. Existing encrypted data then cannot be opened, except with
   * `previousKey`.
   */
  readonly key: string | null;
  /** The key before a key rotation, which is used only for unwrapping. */
  readonly previousKey: string | null;
  readonly cipher: CipherName;
}

export class KeyedSealers implements SealerSource {
  readonly #options: KeyedSealersOptions;
  readonly #present: ServerKey | null;
  readonly #former: ServerKey | null;

  constructor(options: KeyedSealersOptions) {
    const { ciphers, key, previousKey } = options;
    this.#options = options;
    this.#present = key === null ? null : new ServerKey(ciphers, key);
    this.#former = previousKey === null ? null : new ServerKey(ciphers, previousKey);
  }

  /**
   * The IDs of the server's key and of its previous one, if any. A server without a key has the ID
   * "none".
   */
  get keyIds(): readonly string[] {
    const present = this.#present?.id.toHex() ?? "none";
    return this.#former === null ? [present] : [present, this.#former.id.toHex()];
  }

  sealerFor(request: SealRequest): Sealer | null {
    const { ciphers, random, s2, cipher } = this.#options;
    const key = this.#keyFor(request);
    const compresses = request.compression === "s2";
    if (key === null && !compresses) {
      return null;
    }
    const encryption = key === null ? null : { cipher, key };
    const { acceptsPlaintext = false } = request;
    return new AssetSealer({ ciphers, random, s2, encryption, compresses, acceptsPlaintext });
  }

  /** Returns the asset's data key, or null if it is not encrypted and no key is configured. */
  #keyFor(request: SealRequest): Uint8Array | null {
    const { savedKey, context } = request;
    const present = this.#present;
    if (savedKey === null) {
      return present === null ? null : this.#newKey(present, request);
    }
    if (present === null && this.#former === null) {
      throw new SealError(
        "NO_KEY",
        `"${context}" is encrypted, but no JetStream key is configured`,
      );
    }
    const saver = [present, this.#former].find((known) => known?.hasSaved(savedKey)) ?? null;
    if (saver === null) {
      throw new SealError(
        "WRONG_KEY",
        `"${context}" is encrypted with a key that matches neither key nor prev_key in the jetstream block`,
      );
    }
    const key = saver.open(savedKey, context);
    if (key === null) {
      throw new SealError("DAMAGED", `the saved key of "${context}" is damaged`);
    }
    if (present !== null && saver !== present) {
      this.#save(present, request, key);
    }
    return key;
  }

  #newKey(present: ServerKey, request: SealRequest): Uint8Array {
    const key = newAssetKey(this.#options.random);
    this.#save(present, request, key);
    return key;
  }

  #save(present: ServerKey, request: SealRequest, key: Uint8Array): void {
    const { cipher, random } = this.#options;
    request.saveKey(present.save(cipher, request.context, key, random));
  }
}
