// Caches the passwords of configured users, so that each is hashed once and not again on every reload.

import type { UserOptions } from "../config/options/user-options.ts";
import type { Crypto } from "../ports/crypto.ts";
import { Password } from "./password.ts";

export class Passwords {
  readonly #crypto: Crypto;
  readonly #known: WeakMap<UserOptions, Password> = new WeakMap();

  readonly empty: Password;

  constructor(crypto: Crypto) {
    this.#crypto = crypto;
    this.empty = new Password("", crypto);
  }

  of(user: UserOptions): Password {
    const known = this.#known.get(user);
    if (known !== undefined) {
      return known;
    }
    const made = new Password(user.password ?? "", this.#crypto);
    this.#known.set(user, made);
    return made;
  }
}
