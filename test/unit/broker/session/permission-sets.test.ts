import { describe, expect, test } from "bun:test";
import { PermissionSets } from "../../../../src/broker/session/permission-sets.ts";
import type { PermissionOptions } from "../../../../src/config/options/user-options.ts";
import { fabrics } from "../broker-rig.ts";

const options: PermissionOptions = {
  publish: { allow: ["a"], deny: [] },
  subscribe: { allow: null, deny: ["b"] },
  responses: null,
};

describe.each(fabrics)("permission sets over %s", (_name, makeFabric) => {
  test("are shared by clients with equal permissions, and closed after the last one", () => {
    const sets = new PermissionSets(makeFabric());
    const [one, other] = [sets.acquire(options), sets.acquire(options)];
    expect(one).not.toBeNull();
    expect(one?.ref).toBe(other?.ref as never);
    expect(one?.limitsSubscriptions).toBeTrue();
    sets.release(one);
    expect(sets.acquire(options)).toBe(other);
    sets.release(other);
    sets.release(other);
    expect(sets.acquire(options)).not.toBe(other);
  });

  test("are the same for equivalent options", () => {
    const sets = new PermissionSets(makeFabric());
    const [one, other] = [sets.acquire(options), sets.acquire(structuredClone(options))];
    expect(other).toBe(one);
    sets.release(one);
    expect(sets.acquire({ ...options, responses: { max: 1, millis: 1 } })).not.toBe(one);
    expect(sets.acquire(options)).toBe(other);
  });

  test("are not created for unrestricted clients", () => {
    const sets = new PermissionSets(makeFabric());
    expect(sets.acquire(null)).toBeNull();
    sets.release(null);
  });
});
