// Shares compiled permissions, and their counterpart in the fabric, among all users with identical
// permissions. Sets are reference-counted and closed when no longer used.

import { Permissions } from "../../accounts/permissions.ts";
import { assert } from "../../base/assert.ts";
import type { PermissionOptions } from "../../config/options/user-options.ts";
import type { Fabric, PermissionsSpec } from "../../wasm/fabric.ts";
import type { PermissionsRef } from "../../wasm/fabric-handles.ts";

export interface PermissionSet {
  readonly permissions: Permissions;
  readonly ref: PermissionsRef;
  /** Whether each SUB must be checked by the session. */
  readonly limitsSubscriptions: boolean;
}

interface CountedSet extends PermissionSet {
  users: number;
}

export class PermissionSets {
  readonly #fabric: Fabric;
  /** By the JSON of the options. */
  readonly #sets: Map<string, CountedSet> = new Map();
  /** Caches the JSON of each options object. */
  readonly #contents: WeakMap<PermissionOptions, string> = new WeakMap();

  constructor(fabric: Fabric) {
    this.#fabric = fabric;
  }

  /** Null options allow everything. The caller must release the result. */
  acquire(options: PermissionOptions | null): PermissionSet | null {
    if (options === null) {
      return null;
    }
    const content = this.#contentOf(options);
    let set = this.#sets.get(content);
    if (set === undefined) {
      const permissions = new Permissions(options);
      const { allow, deny } = options.subscribe;
      set = {
        permissions,
        ref: this.#fabric.openPermissions(inBytes(permissions)),
        limitsSubscriptions: allow !== null || deny.length > 0,
        users: 0,
      };
      this.#sets.set(content, set);
    }
    set.users += 1;
    return set;
  }

  /** When the last reference is released, no slot may still be using the set. */
  release(set: PermissionSet | null): void {
    if (set === null) {
      return;
    }
    const content = this.#contentOf(set.permissions.options);
    const counted = this.#sets.get(content);
    assert(
      counted !== undefined && counted.users > 0,
      "the released permission set was not acquired",
    );
    counted.users -= 1;
    if (counted.users === 0) {
      this.#sets.delete(content);
      this.#fabric.closePermissions(counted.ref);
    }
  }

  /**
   * The JSON is a usable key because one decoder creates all options, so their fields are in the
   * same order.
   */
  #contentOf(options: PermissionOptions): string {
    const content = this.#contents.get(options) ?? JSON.stringify(options);
    this.#contents.set(options, content);
    return content;
  }
}

function inBytes(permissions: Permissions): PermissionsSpec {
  const lists = permissions.spec();
  const { inspected, inboxes } = permissions.inspection();
  return {
    publishAllow: lists.publishAllow,
    publishDeny: lists.publishDeny,
    subscribeDeny: lists.subscribeDeny,
    readable: lists.readable,
    responses: lists.responses,
    inspected: inspected,
    inboxes: inboxes ?? null,
  };
}
