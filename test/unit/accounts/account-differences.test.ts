import { describe, expect, test } from "bun:test";
import { type AccountChanges, AccountRegistry } from "../../../src/accounts/account-registry.ts";
import type { AccountOptions } from "../../../src/config/options/options.ts";
import {
  account,
  names,
  registryOf,
  seededRandom,
  service,
  stream,
  takesService,
  takesStream,
  withAccounts,
} from "./account-options.ts";

describe("a single account changed at run time", () => {
  const exporter = account("A", { exports: [service("a"), stream("s.>")] });
  const importer = account("B", { imports: [takesService("A", "a"), takesStream("A", "s.>")] });

  function put(registry: AccountRegistry, one: AccountOptions): AccountChanges {
    const changes = registry.put(one);
    return changes.ok ? changes.value : expect.unreachable(changes.refusal.join());
  }

  function imported(registry: AccountRegistry, name: string): readonly number[] {
    const { streamImports = [], serviceImports = [] } =
      registry.find(name)?.importsAndExports ?? {};
    return [streamImports.length, serviceImports.length];
  }

  test("is added without recompiling other accounts", () => {
    const registry = registryOf([exporter, importer]);
    const before = registry.find("B")?.compiled;
    const changes = put(registry, account("C"));
    expect(names(changes.added)).toEqual(["C"]);
    expect([...changes.changed, ...changes.rerouted, ...changes.removed]).toEqual([]);
    expect(registry.find("B")?.compiled).toBe(before);
  });

  test("can be added before the account that it imports from", () => {
    const registry = registryOf([]);
    expect(put(registry, importer).lackedImports).toEqual([
      '"A" account not defined for stream import',
      '"A" account not defined for service import',
    ]);
    expect(imported(registry, "B")).toEqual([0, 0]);
    const changes = put(registry, exporter);
    expect(names(changes.rerouted)).toEqual(["B"]);
    expect(names(changes.withOtherStreamImports)).toEqual(["B"]);
    expect(imported(registry, "B")).toEqual([1, 1]);
  });

  test("updates its importers when its exports change", () => {
    const registry = registryOf([exporter, importer]);
    const changes = put(registry, account("A", { exports: [service("a")] }));
    expect(names(changes.changed)).toEqual(["A"]);
    expect(names(changes.rerouted)).toEqual(["A", "B"]);
    expect(changes.lackedImports).toEqual([
      'Error adding stream import "s.>": stream import not authorized',
    ]);
    expect(imported(registry, "B")).toEqual([0, 1]);
    put(registry, exporter);
    expect(imported(registry, "B")).toEqual([1, 1]);
  });

  test("updates only the importers of an export that is added or changed", () => {
    const registry = registryOf([exporter, importer]);
    put(registry, account("C", { imports: [takesService("A", "né.x")] }));
    const before = registry.find("B")?.compiled;
    const offering = (...more: AccountOptions["exports"]): readonly string[] =>
      names(put(registry, { ...exporter, exports: [...more, ...exporter.exports] }).rerouted);
    expect(offering(service("other"), stream("s.narrow"))).toEqual(["A"]);
    expect(offering(service("né.*"))).toEqual(["A", "C"]);
    expect(imported(registry, "C")).toEqual([0, 1]);
    expect(offering(service("né.*", { accounts: ["B"] }))).toEqual(["A", "C"]);
    expect(imported(registry, "C")).toEqual([0, 0]);
    expect(registry.find("B")?.compiled).toBe(before);
    expect(registry.find("A")?.importsAndExports.serviceExports.at(-1)).toBe(
      before?.importsAndExports.serviceImports[0]?.offer ?? expect.unreachable(),
    );
  });

  test("revokes the imports of a postponed importer at once", () => {
    const registry = registryOf([exporter, importer]);
    registry.put(account("A"), new Set(["B"]));
    expect(imported(registry, "B")).toEqual([0, 0]);
  });

  test("leaves its importers untouched when only its limits change", () => {
    const registry = registryOf([exporter, importer]);
    const limits = { maxConnections: 1, maxSubscriptions: -1, maxPayload: -1, maxLeafnodes: -1 };
    const changes = put(registry, { ...exporter, limits });
    expect(names(changes.changed)).toEqual(["A"]);
    expect(changes.rerouted).toEqual([]);
    expect(registry.find("A")?.limits).toBe(limits);
  });

  test("is removed, and its importers lose those imports", () => {
    const registry = registryOf([exporter, importer]);
    const changes = registry.remove("A");
    expect(names(changes?.removed)).toEqual(["A"]);
    expect(names(changes?.withOtherStreamImports)).toEqual(["B"]);
    expect(registry.find("A")).toBeNull();
    expect(imported(registry, "B")).toEqual([0, 0]);
    expect(registry.remove("A")).toBeNull();
  });

  test("loses only the import that would form a cycle, and other accounts keep theirs", () => {
    const exports = [service("a.>")];
    const registry = registryOf([
      account("A", { exports }),
      account("B", { exports, imports: [takesService("A", "a.x")] }),
    ]);
    const closing = account("A", { exports, imports: [takesService("B", "a.x")] });
    expect(put(registry, closing).lackedImports).toEqual([
      'Error adding service import "a.x": import forms a cycle',
    ]);
    expect(imported(registry, "B")).toEqual([0, 1]);
    put(registry, account("B", { exports }));
    expect(imported(registry, "A")).toEqual([0, 1]);
  });

  test("is rejected with invalid exports or mappings, and nothing changes", () => {
    const registry = registryOf([exporter]);
    const before = registry.find("A")?.compiled;
    const wrong = account("A", { exports: [service("a.*", { accountTokenPosition: 1 })] });
    expect(registry.put(wrong)).toEqual({
      ok: false,
      refusal: ['Error adding service export "a.*": sublist: invalid subject'],
    });
    expect(registry.find("A")?.compiled).toBe(before);
    expect(registry.put(account("$G")).ok).toBeFalse();
  });

  test("cannot be removed if it is the global or the system account", () => {
    const registry = registryOf([]);
    expect([registry.remove("$G"), registry.remove("$SYS")]).toEqual([null, null]);
  });

  test("survives a reload that does not name it", () => {
    const registry = registryOf([exporter]);
    put(registry, importer);
    expect(registry.replace(withAccounts([])).ok).toBeTrue();
    expect(names([...registry.all])).toEqual(["$G", "$SYS", "B"]);
    expect(registry.replace(withAccounts([exporter])).ok).toBeTrue();
    expect(imported(registry, "B")).toEqual([1, 1]);
    expect(registry.replace(withAccounts([exporter, importer])).ok).toBeTrue();
    expect(registry.replace(withAccounts([exporter])).ok).toBeTrue();
    expect(registry.find("B")).toBeNull();
  });
});

describe("a reload recompiles what changed and gives the same result as a fresh start", () => {
  const random = seededRandom();
  const accountNames = ["A", "B", "C", "D"];
  const subjects = ["a.x", "a.*", "a.>", "b.x"];
  const one = <T>(of: readonly T[]): T => of[random.below(of.length)] ?? expect.unreachable();
  const some = <T>(make: () => T): readonly T[] => Array.from({ length: random.below(3) }, make);

  function anyAccount(name: string): AccountOptions {
    return account(name, {
      exports: some(() => {
        const accounts = random.below(4) === 0 ? [one(accountNames)] : [];
        return (random.below(2) === 0 ? service : stream)(one(subjects), { accounts });
      }),
      imports: some(() =>
        (random.below(2) === 0 ? takesService : takesStream)(one(accountNames), one(subjects)),
      ),
    });
  }

  /**
   * Returns the accounts' observable state. An import refers to its export by the export's index.
   */
  function seen(registry: AccountRegistry): unknown {
    return accountNames.map((name) => {
      const found = registry.find(name);
      const serviceImports = found?.importsAndExports.serviceImports.map(({ offer, ...rest }) => {
        const offers = registry.find(rest.exporter)?.importsAndExports.serviceExports ?? [];
        return { ...rest, offer: offer === null ? null : offers.indexOf(offer) };
      });
      return { ...found?.importsAndExports, serviceImports, options: found?.options };
    });
  }

  test("for random imports and exports", () => {
    let accepted = 0;
    let definitions = accountNames.map((name) => account(name));
    const registry = registryOf(definitions);
    for (let round = 0; round < 600; round++) {
      const changed = one(accountNames);
      const isGone = random.below(5) === 0;
      const next = accountNames.flatMap((name) => {
        const before = definitions.find((known) => known.name === name);
        const other = isGone ? [] : [anyAccount(name)];
        return name === changed ? other : structuredClone(before === undefined ? [] : [before]);
      });
      const fresh = AccountRegistry.build(withAccounts(next), random);
      const reloaded = registry.replace(withAccounts(next));
      expect(reloaded.ok ? [] : reloaded.refusal).toEqual(fresh.ok ? [] : fresh.refusal);
      if (fresh.ok) {
        accepted += 1;
        definitions = next;
        expect(seen(registry)).toEqual(seen(fresh.value));
      }
    }
    expect(accepted).toBeGreaterThan(100);
  });

  test("when only the exports of one account change", () => {
    let accepted = 0;
    let definitions = accountNames.map((name) =>
      account(name, { exports: [service(">"), stream(">")] }),
    );
    const registry = registryOf(definitions);
    for (let round = 0; round < 1500; round++) {
      const { name, imports, exports } = anyAccount(one(accountNames));
      const next = definitions.map((known) => {
        const kept = known.exports.filter(() => random.below(4) > 0);
        const change =
          round % 4 === 0
            ? { imports }
            : {
                exports: one([
                  [...exports, ...kept],
                  [...kept, ...exports],
                ]),
              };
        return structuredClone(known.name === name ? { ...known, ...change } : known);
      });
      const fresh = AccountRegistry.build(withAccounts(next), random);
      const reloaded = registry.replace(withAccounts(next));
      expect(reloaded.ok ? [] : reloaded.refusal).toEqual(fresh.ok ? [] : fresh.refusal);
      if (fresh.ok) {
        accepted += 1;
        definitions = next;
        expect(seen(registry)).toEqual(seen(fresh.value));
      }
    }
    expect(accepted).toBeGreaterThan(500);
  });
});
