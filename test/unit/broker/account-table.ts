// Provides several accounts with imports between them on the plain fabric. Tests drive it
// synchronously with protocol text, without sockets.

import { AccountRegistry } from "../../../src/accounts/account-registry.ts";
import { AccountImports } from "../../../src/broker/imports/account-imports.ts";
import type { Publisher, Requester, Requesters } from "../../../src/broker/imports/request-info.ts";
import { InterestFeed } from "../../../src/broker/interest-feed.ts";
import { Router } from "../../../src/broker/router.ts";
import type { AccountOptions, Options } from "../../../src/config/options/options.ts";
import { type Fabric, outcome } from "../../../src/wasm/fabric.ts";
import { noPermissions, type SlotIndex } from "../../../src/wasm/fabric-handles.ts";
import { opKind } from "../../../src/wasm/fabric-ops.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { seededRandom, withAccounts } from "../accounts/account-options.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export type CreateFabric = (seed: number) => Fabric;

export class TableClient {
  readonly slot: SlotIndex;
  readonly requester: Requester;
  readonly #table: AccountTable;

  constructor(table: AccountTable, slot: SlotIndex, requester: Requester) {
    this.#table = table;
    this.slot = slot;
    this.requester = requester;
  }

  /** Sends lines, each with its line end; "PUB a 2" is followed by its body as the next line. */
  send(...lines: readonly string[]): void {
    this.#table.ingest(this, `${lines.join("\r\n")}\r\n`);
  }

  /** Returns everything written to this client since the last call. */
  received(): string {
    const { fabric } = this.#table;
    let text = "";
    for (let length = fabric.outboxLength(this.slot); length > 0;) {
      const offset = fabric.outboxOffset(this.slot);
      text += decoder.decode(fabric.outboxBytes(this.slot).subarray(offset, offset + length));
      fabric.took(this.slot, length);
      length = fabric.outboxLength(this.slot);
    }
    return text;
  }

  close(): void {
    this.#table.close(this);
  }
}

export class AccountTable implements Requesters {
  readonly fabric: Fabric;
  readonly time: SimulatedTime = new SimulatedTime();
  readonly router: Router;
  readonly registry: AccountRegistry;
  readonly imports: AccountImports;
  readonly interests: InterestFeed;
  readonly wanted: SlotIndex[] = [];
  readonly #clients: Map<SlotIndex, TableClient> = new Map();

  constructor(create: CreateFabric, accounts: readonly AccountOptions[]) {
    this.fabric = create(7);
    const random = seededRandom();
    const built = AccountRegistry.build(withAccounts(accounts), random);
    if (!built.ok) {
      throw new Error(built.refusal.join("; "));
    }
    this.registry = built.value;
    this.router = new Router(this.fabric);
    this.interests = new InterestFeed(this.fabric, () => undefined);
    this.fabric.setStallBytes(1 << 30);
    this.fabric.setMaxPending(1 << 30);
    this.imports = new AccountImports(
      {
        fabric: this.fabric,
        router: this.router,
        clock: this.time,
        timers: this.time,
        random,
        interests: this.interests,
        wantFlush: () => undefined,
        whenWritable: () => undefined,
        requesters: this,
        names: { server: "S1", cluster: "" },
      },
      this.registry,
    );
    for (const account of this.registry.all) {
      account.open(this.fabric.openAccount());
    }
    this.imports.openAll();
  }

  requesterOf(slot: SlotIndex): Requester | null {
    return this.#clients.get(slot)?.requester ?? null;
  }

  publisherOf(slot: SlotIndex): Publisher {
    return this.#clients.has(slot) ? "client" : "server";
  }

  wantRtt(slot: SlotIndex): void {
    this.wanted.push(slot);
  }

  client(
    account: string,
    parts: { readonly echo?: boolean; readonly rtt?: number } = {},
  ): TableClient {
    const found = this.registry.find(account);
    if (found === null) {
      throw new Error(`no account ${account}`);
    }
    const slot = this.fabric.openSlot({
      account: found.index,
      permissions: noPermissions,
      connected: true,
      verbose: false,
      pedantic: false,
      echo: parts.echo ?? true,
      headers: true,
      noResponders: true,
      decidesSubscriptions: this.imports.hasStreamImports(found.index),
      reportsFirstPing: false,
      isSystem: false,
      maxPayload: 1 << 20,
      maxSubscriptions: 0,
      maxControlLine: 4096,
    });
    const client = new TableClient(this, slot, {
      account,
      rttNanos: parts.rtt ?? 1000,
      startNanos: 0n,
      host: "127.0.0.1",
      cid: slot,
      user: `user-${account}`,
      name: "",
      lang: "ts",
      version: "1",
      kind: "Client",
      clientType: "nats",
    });
    this.#clients.set(slot, client);
    return client;
  }

  ingest({ slot }: TableClient, text: string): void {
    const { fabric, router } = this;
    let result = fabric.ingest(slot, encoder.encode(text), this.time.monotonicMillis());
    for (;;) {
      router.route();
      if (result === outcome.done) {
        this.#endTurn();
        return;
      }
      if (result === outcome.op) {
        this.#act(slot);
      }
      router.route();
      result = fabric.resume(slot);
    }
  }

  close({ slot }: TableClient): void {
    this.imports.onSlotClosing(slot);
    this.fabric.closeSlot(slot);
    this.#clients.delete(slot);
    this.#endTurn();
  }

  #endTurn(): void {
    this.interests.turnEnded();
    this.time.turn();
  }

  optionsWith(accounts: readonly AccountOptions[]): Options {
    return withAccounts(accounts);
  }

  get slots(): readonly SlotIndex[] {
    return [...this.#clients.keys()];
  }

  #act(slot: SlotIndex): void {
    const { op } = this.fabric;
    const text = (start: number, length: number): string =>
      decoder.decode(op.bytes.subarray(start, start + length));
    const subject = text(op.subjectStart, op.subjectLength);
    const account = this.registry.find(this.#clients.get(slot)?.requester.account ?? "")?.index;
    if (account === undefined) {
      throw new Error("the slot has a client");
    }
    if (op.kind === opKind.subscribe) {
      const queue = text(op.queueStart, op.queueLength);
      const sid = text(op.sidStart, op.sidLength);
      const ref = this.fabric.subscribe({
        slot,
        account,
        subject,
        queue,
        sid,
        filtersDenied: false,
      });
      this.imports.addShadows(ref, account, subject);
    } else if (op.kind === opKind.mapped) {
      this.imports.publishMapped(slot, account, subject);
    } else {
      throw new Error(`op ${op.kind}: ${text(op.bodyStart, op.bodyLength)}`);
    }
  }
}

/** The first `_R_` subject in what a client received. */
export function replyIn(text: string): string {
  return /_R_\.\S+/.exec(text)?.[0] ?? "";
}

/** With `_R_` subjects shortened, so that texts can be compared. */
export function withoutTokens(text: string): string {
  return text.replace(/_R_\.[0-9A-Za-z]+\.[0-9A-Za-z]+/g, "_R_");
}
