// Lets every server of a cluster know the remote bytes of the tiered streams that it has no replica
// of. Leaders report them by stream, so a stream counts once after a change of leader, and not at
// all after its deletion.

import { Fields, isJsonObject } from "../../formats/json-fields.ts";
import type { ControlDeps } from "./cluster-deps.ts";

export interface RemoteReportsDeps extends Pick<ControlDeps, "account" | "accounts" | "streams"> {
  readonly isLocalLeader: (account: string, stream: string) => boolean;
}

interface RemoteReport {
  readonly account: string;
  readonly stream: string;
  readonly bytes: number;
}

const noSums: ReadonlyMap<string, number> = new Map();

export class RemoteReports {
  readonly #deps: RemoteReportsDeps;
  /** The latest report of each stream, sent or received, keyed like `ControlDeps.streams`. */
  readonly #latest: Map<string, RemoteReport> = new Map();

  constructor(deps: RemoteReportsDeps) {
    this.#deps = deps;
  }

  receive(reports: unknown): void {
    for (const report of Array.isArray(reports) ? reports.filter(isJsonObject) : []) {
      const fields = new Fields(report);
      const account = fields.string("account", "");
      const stream = fields.string("stream", "");
      const bytes = Math.max(0, fields.number("bytes", 0));
      this.#latest.set(`${account} ${stream}`, { account, stream, bytes });
    }
  }

  /**
   * Updates the totals, and returns the reports to publish: those that have changed, or all of this
   * server's if `isWhole`.
   */
  exchange(isWhole: boolean): readonly RemoteReport[] {
    const due: RemoteReport[] = [];
    const elsewhere = this.#latest.size === 0 ? noSums : this.#sumElsewhere();
    let total = 0;
    for (const bytes of elsewhere.values()) {
      total += bytes;
    }
    for (const assets of this.#deps.accounts()) {
      assets.resources.remote.elsewhere = elsewhere.get(assets.name) ?? 0;
      assets.resources.server.remote.elsewhere = total;
      for (const { access } of assets.streams()) {
        const { account, name: stream, tiering, store } = access;
        if (tiering && this.#deps.isLocalLeader(account, stream)) {
          const [key, bytes] = [`${account} ${stream}`, store.tier?.remoteBytes ?? 0];
          if (isWhole || this.#latest.get(key)?.bytes !== bytes) {
            this.#latest.set(key, { account, stream, bytes });
            due.push({ account, stream, bytes });
          }
        }
      }
    }
    return due;
  }

  /**
   * Sums the streams without a local replica by account, and forgets those that no longer exist.
   */
  #sumElsewhere(): ReadonlyMap<string, number> {
    const sums = new Map<string, number>();
    for (const [key, { account, stream, bytes }] of this.#latest) {
      if (!this.#deps.streams().has(key)) {
        this.#latest.delete(key);
      } else if (!this.#deps.account(account)?.stream(stream)?.access.tiering) {
        sums.set(account, (sums.get(account) ?? 0) + bytes);
      }
    }
    return sums;
  }
}
