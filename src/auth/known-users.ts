// Builds the user list of a configuration and hashes its passwords ahead of use, because that is slow with very many users.

import { atOnce, type Gradual } from "../base/gradual.ts";
import type { Options } from "../config/options/options.ts";
import type { Crypto } from "../ports/crypto.ts";
import { Passwords } from "./password.ts";
import { listLeafnodeUsers, listUsers, type UserList } from "./user-list.ts";

export class KnownUsers {
  readonly #passwords: Passwords;
  readonly #lists: WeakMap<Options, UserList> = new WeakMap();

  constructor(crypto: Crypto) {
    this.#passwords = new Passwords(crypto);
  }

  *prepare(options: Options): Gradual<void> {
    this.#lists.set(options, yield* listUsers(options, this.#passwords));
  }

  of(options: Options): UserList {
    const list = this.#lists.get(options) ?? atOnce(listUsers(options, this.#passwords));
    this.#lists.set(options, list);
    return list;
  }

  /** Null if the leafnodes block defines no users. */
  ofLeafnodes(options: Options): UserList | null {
    return listLeafnodeUsers(options, this.#passwords);
  }
}
