// Represents one account: its definition, its imports and exports, and its connection counts. The
// object survives reloads, so connections can keep a reference to it; only the definition is
// replaced. It does not refer to connections or to other accounts.

import { assert } from "../base/assert.ts";
import type { Brand } from "../base/brand.ts";
import type { AccountLimits, AccountOptions } from "../config/options/options.ts";
import type { PermissionOptions } from "../config/options/user-options.ts";
import { PatternTrie } from "../subjects/pattern-trie.ts";
import {
  type ImportsAndExports,
  mappedImports,
  type ServiceImport,
  type StreamImport,
} from "./imports.ts";
import { isLimitReached } from "./limits.ts";
import { lost, type Mappings } from "./mappings.ts";

/** The index of an account in the fabric (the WASM core). */
export type AccountNumber = Brand<number, "AccountIndex">;

/** An account definition with its compiled imports, exports and mappings. */
export interface CompiledAccount {
  readonly options: AccountOptions;
  readonly importsAndExports: ImportsAndExports;
  readonly mappings: Mappings;
}

/** The connection counts of an account on one other server. */
interface RemoteCounts {
  readonly clients: number;
  readonly leafnodes: number;
}

/** A subject that matches nothing, so a message published to it is dropped. */
export const nowhere = "";

export class Account {
  readonly name: string;
  #compiled: CompiledAccount;
  /** Computed on first use, because there may be very many accounts. */
  #streamImports: readonly StreamImport[] | null = null;
  #serviceImports: PatternTrie<ServiceImport> | null = null;
  #index: AccountNumber | null = null;
  #connections = 0;
  /** Connection counts on other servers, by server ID. */
  #remote: Map<string, RemoteCounts> | null = null;

  constructor(compiled: CompiledAccount) {
    this.name = compiled.options.name;
    this.#compiled = compiled;
  }

  get compiled(): CompiledAccount {
    return this.#compiled;
  }

  get options(): AccountOptions {
    return this.#compiled.options;
  }

  get nkey(): string | null {
    return this.#compiled.options.nkey;
  }

  get limits(): AccountLimits {
    return this.#compiled.options.limits;
  }

  get defaultPermissions(): PermissionOptions | null {
    return this.#compiled.options.defaultPermissions;
  }

  get importsAndExports(): ImportsAndExports {
    return this.#compiled.importsAndExports;
  }

  /**
   * The stream imports as subscribers see them, with the account's own mappings applied to their
   * subjects.
   */
  get streamImports(): readonly StreamImport[] {
    const { importsAndExports, mappings } = this.#compiled;
    this.#streamImports ??= mappedImports(importsAndExports.streamImports, mappings);
    return this.#streamImports;
  }

  /** Whether an import has no effect, because its export is missing or does not authorize it. */
  get lacksImports(): boolean {
    const { streamImports, serviceImports } = this.importsAndExports;
    return streamImports.length + serviceImports.length < this.options.imports.length;
  }

  /** Returns the service imports that forward this subject. */
  serviceImportsOn(subject: string): readonly ServiceImport[] {
    const { serviceImports } = this.importsAndExports;
    if (this.#serviceImports === null && serviceImports.length > 0) {
      this.#serviceImports = new PatternTrie();
      for (const one of serviceImports) {
        this.#serviceImports.add(one.from, one);
      }
    }
    return this.#serviceImports?.match(subject) ?? [];
  }

  get mappings(): Mappings {
    return this.#compiled.mappings;
  }

  /** Assigned by the broker when it opens the account in the fabric. */
  get index(): AccountNumber {
    assert(this.#index !== null, "the account is not open");
    return this.#index;
  }

  get isOpen(): boolean {
    return this.#index !== null;
  }

  open(index: AccountNumber): void {
    this.#index = index;
  }

  close(): void {
    this.#index = null;
  }

  /** The number of clients currently connected to this server. */
  get connections(): number {
    return this.#connections;
  }

  /** The number of clients connected to other servers, as last reported by those servers. */
  get remoteClients(): number {
    return this.#sumRemoteCounts(({ clients }) => clients);
  }

  get remoteLeafnodes(): number {
    return this.#sumRemoteCounts(({ leafnodes }) => leafnodes);
  }

  #sumRemoteCounts(count: (there: RemoteCounts) => number): number {
    return this.#remote === null
      ? 0
      : [...this.#remote.values()].reduce((sum, there) => sum + count(there), 0);
  }

  setRemoteCounts(serverId: string, clients: number, leafnodes: number): void {
    if (clients + leafnodes > 0) {
      this.#remote ??= new Map();
      this.#remote.set(serverId, { clients, leafnodes });
    } else if (this.#remote?.delete(serverId) && this.#remote.size === 0) {
      this.#remote = null;
    }
  }

  get mayConnect(): boolean {
    return !isLimitReached(this.limits.maxConnections, this.#connections + this.remoteClients);
  }

  addConnection(): void {
    this.#connections += 1;
  }

  removeConnection(): void {
    assert(this.#connections > 0, `account ${this.name} has no connection to remove`);
    this.#connections -= 1;
  }

  /** Only the account registry may call this. */
  redefine(compiled: CompiledAccount): void {
    assert(
      compiled.options.name === this.name,
      "an account cannot be redefined under another name",
    );
    this.#compiled = compiled;
    this.#streamImports = null;
    this.#serviceImports = null;
  }
}

/**
 * Selects the destination subject of a publish in an account with mappings. The caller checks
 * permissions and delivers the message. Returns the subject after the account's mappings, or null
 * if a mapping drops the message.
 */
export function mappedSubject(account: Account, subject: string, cluster: string): string | null {
  const selected = account.mappings.select(subject, cluster);
  return selected === lost ? null : selected;
}
