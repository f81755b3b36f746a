// Creates the sealer for an asset, and stores the asset's wrapped key in its directory. The `SealerSource` defines the key
// format.

import { keyName, readKeyFile, writeKeyCopy } from "../../storage/crypto/key-file.ts";
import type { Sealer, SealerSource } from "../../storage/crypto/sealing.ts";
import { replaceFileNow } from "../../storage/file/atomic-file.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import type { SmallFiles } from "../../storage/small-files.ts";

export class AssetSealers {
  readonly #deps: LogDeps;
  readonly #small: SmallFiles;
  readonly #source: SealerSource | null;

  constructor(deps: LogDeps, small: SmallFiles, source: SealerSource | null) {
    this.#deps = deps;
    this.#small = small;
    this.#source = source;
  }

  /**
   * Returns null for plaintext. `compression` is null for everything but message segments: only those record whether they are sealed.
   * `isNew`: the asset has no stored configuration yet. Throws DiskError or SealError.
   */
  of(
    directory: string,
    context: string,
    compression: "none" | "s2" | null,
    isNew: () => boolean,
  ): Sealer | null {
    if (this.#source === null) {
      return null;
    }
    const deps = this.#deps;
    return this.#source.sealerFor({
      context,
      compression: compression ?? "none",
      acceptsPlaintext: compression === null,
      savedKey: readKeyFile(deps, directory),
      saveKey: (key) => {
        const path = `${directory}/${keyName}`;
        if (isNew()) {
          // The asset is not acknowledged until its configuration is durable, and the journal holds that after this key.
          this.#small.replaceSync(path, key);
        } else {
          replaceFileNow(deps, directory, keyName, key);
          this.#small.renew(path, key);
        }
        writeKeyCopy(deps, directory, key);
      },
    });
  }
}
