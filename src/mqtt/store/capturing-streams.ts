// Finds the streams that store a message which an MQTT client publishes: in its own account, and in
// others through imports.

import type { Account } from "../../accounts/account.ts";
import { exportedSubject } from "../../accounts/destinations.ts";
import { type ServiceImport, streamImportsOn } from "../../accounts/imports.ts";
import { displaySubject, shadowsFor } from "../../broker/imports/stream-imports.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import { isJsonObject } from "../../formats/json-fields.ts";
import { ListIndex } from "../../subjects/list-index.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import type { StreamClient } from "./stream-client.ts";

/**
 * The streams of other servers are listed after each advisory, and at this interval in case one was
 * lost.
 */
const listMillis = 10_000;

/** A stream that acknowledges its messages. */
export interface CapturingStream {
  readonly account: Account;
  readonly name: string;
  /** The stream's JetStream domain, or null if that is not known. */
  readonly domain: string | null;
  /** The message reaches it through a service import. */
  readonly isImported?: boolean;
  /** The stream is in a JetStream that this server is not part of. */
  readonly isRemote?: boolean;
}

/** A message as it appears in another account. */
interface Copy {
  readonly account: Account;
  readonly subject: string;
  /** The message has passed a service import. */
  readonly isRequest: boolean;
}

/** The stream imports from one exporter. */
interface Importers {
  readonly accounts: Set<Account>;
  readonly imports: { readonly account: Account; readonly from: string }[];
}

const bySource: ListIndex<{ readonly from: string }> = new ListIndex(({ from }) => from);

export interface CapturingStreamsDeps {
  accountsRevision(): number;
  accountNamed(name: string): Account | null;
  /** Returns the stream on this subject, in one account. */
  streamOn(account: Account, subject: string): CapturingStream | null;
}

export class CapturingStreams {
  readonly #deps: CapturingStreamsDeps;
  /** The accounts with stream imports, by the name of the exporter. */
  #importers: Map<string, Importers> = new Map();
  #indexedRevision: number | null = null;

  constructor(deps: CapturingStreamsDeps) {
    this.#deps = deps;
  }

  indexImports(accounts: Iterable<Account>): void {
    const revision = this.#deps.accountsRevision();
    if (revision === this.#indexedRevision) {
      return;
    }
    this.#indexedRevision = revision;
    this.#importers = new Map();
    for (const account of accounts) {
      for (const { exporter, from } of account.importsAndExports.streamImports) {
        const importers: Importers = this.#importers.get(exporter) ?? {
          accounts: new Set(),
          imports: [],
        };
        importers.accounts.add(account);
        importers.imports.push({ account, from });
        this.#importers.set(exporter, importers);
      }
    }
  }

  /** Whether messages of this account can reach another one. */
  isExporting({ name, importsAndExports }: Account): boolean {
    return this.#importers.has(name) || importsAndExports.serviceImports.length > 0;
  }

  /**
   * Whether a stream may store a message on this subject, whichever destination the account's
   * mappings select.
   */
  mayCapture(account: Account, subject: string): boolean {
    return account.mappings.isEmpty && !this.isExporting(account)
      ? this.#deps.streamOn(account, subject) !== null
      : account.mappings.destinationsOf(subject).some((to) => this.find(account, to).length > 0);
  }

  /** `subject` is the one after mappings. */
  find(account: Account, subject: string): CapturingStream[] {
    const { streamOn } = this.#deps;
    const found = [streamOn(account, subject)];
    for (const copy of this.#copiesOf(account, subject)) {
      const stream = streamOn(copy.account, copy.subject);
      found.push(stream && copy.isRequest ? { ...stream, isImported: true } : stream);
    }
    return found.filter((stream) => stream !== null);
  }

  /** Whether a message on this subject may reach another account that passes the test. */
  mayReach(account: Account, subject: string, test: (other: Account) => boolean): boolean {
    return (
      this.isExporting(account) &&
      account.mappings
        .destinationsOf(subject)
        .some((to) => this.#copiesOf(account, to).some((copy) => test(copy.account)))
    );
  }

  /** Returns the accounts that may import the subject. */
  #importersOf(exporter: Account, subject: string): Iterable<Account> {
    const importers = this.#importers.get(exporter.name);
    if (importers === undefined) {
      return [];
    }
    // Between a change of accounts and the next `indexImports`, the patterns may be outdated.
    return importers.accounts.size > 1 && this.#indexedRevision === this.#deps.accountsRevision()
      ? new Set(bySource.candidates(importers.imports, subject).map(({ account }) => account))
      : importers.accounts;
  }

  #copiesOf(account: Account, subject: string): Copy[] {
    const copies: (Copy | null)[] = [];
    for (const importer of this.#importersOf(account, subject)) {
      const imports = importer.isOpen ? importer.streamImports : [];
      for (const one of streamImportsOn(imports, account.name, subject)) {
        for (const shadow of shadowsFor(one.to, [one])) {
          copies.push({
            account: importer,
            subject: displaySubject(shadow, subject),
            isRequest: false,
          });
        }
      }
    }
    for (const one of account.serviceImportsOn(subject)) {
      copies.push(this.#behind(one, subject));
    }
    return copies.filter((copy) => copy !== null);
  }

  #behind(one: ServiceImport, subject: string): Copy | null {
    const exporter = this.#deps.accountNamed(one.exporter);
    const [only, other] = exporter?.mappings.destinationsOf(exportedSubject(one, subject)) ?? [];
    // With several destinations, the stream that gets the message is not known here.
    if (!exporter?.isOpen || only === undefined || other !== undefined) {
      return null;
    }
    return { account: exporter, subject: only, isRequest: true };
  }
}

/**
 * Follows the subjects of an account's streams through the JetStream API, for a server that is not
 * part of their JetStream.
 */
export class RemoteStreams implements Disposable {
  readonly #streams: StreamClient;
  readonly #advisories: DisposableStack = new DisposableStack();
  /** The subjects of the streams that acknowledge, by name. */
  #subjects: Map<string, readonly string[]> = new Map();
  #index: PatternTrie<string> = new PatternTrie();
  #isListing = false;
  #isStale = false;

  constructor(client: InternalClient, streams: StreamClient) {
    this.#streams = streams;
    for (const kind of ["CREATED", "UPDATED", "DELETED"]) {
      const subject = `$JS.EVENT.ADVISORY.STREAM.${kind}.*`;
      this.#advisories.use(client.subscribe(subject, { deliver: () => this.refresh() }));
    }
    this.#poll();
  }

  [Symbol.dispose](): void {
    this.#advisories.dispose();
  }

  /** Returns the name of the stream on this subject. */
  on(subject: string): string | undefined {
    return this.#index.match(subject)[0];
  }

  #poll(): void {
    this.refresh();
    this.#streams.after(listMillis, () => this.#poll());
  }

  refresh(): void {
    this.#isStale = this.#isListing;
    if (!this.#isListing) {
      this.#isListing = true;
      this.#streams.soon(() => this.#list(0, new Map()));
    }
  }

  #list(offset: number, found: Map<string, readonly string[]>): void {
    this.#streams.api("STREAM.LIST", { offset }, (reply) => {
      if (reply.kind === "ok") {
        const { streams, missing, total, limit } = reply.body;
        this.#collect(listOf(streams), listOf(missing), found);
        const next = offset + Number(limit);
        if (next > offset && next < Number(total)) {
          this.#list(next, found);
          return;
        }
        this.#adopt(found);
      }
      this.#isListing = false;
      if (this.#isStale) {
        this.refresh();
      }
    });
  }

  #collect(infos: unknown[], missing: unknown[], found: Map<string, readonly string[]>): void {
    for (const info of infos) {
      const config = isJsonObject(info) ? info["config"] : null;
      if (isJsonObject(config) && config["no_ack"] !== true) {
        found.set(String(config["name"]), listOf(config["subjects"]).map(String));
      }
    }
    // A stream without a leader is listed by name only.
    for (const name of missing.map(String)) {
      found.set(name, this.#subjects.get(name) ?? []);
    }
  }

  #adopt(found: Map<string, readonly string[]>): void {
    this.#subjects = found;
    this.#index = new PatternTrie();
    for (const [name, subjects] of found) {
      for (const subject of subjects) {
        this.#index.add(subject, name);
      }
    }
  }
}

function listOf(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}
