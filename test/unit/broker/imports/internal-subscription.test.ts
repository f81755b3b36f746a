import { expect, test } from "bun:test";
import { InternalClients } from "../../../../src/broker/internal-client.ts";
import { describeFabrics } from "../../../contract/fabric/fabric-implementations.ts";
import { account, stream, takesStream } from "../../accounts/account-options.ts";
import { AccountTable } from "../account-table.ts";

describeFabrics("stream imports for internal subscribers", ({ create }) => {
  const exporting = account("A", { exports: [stream(">")] });

  function stage(): { readonly table: AccountTable; readonly internals: InternalClients } {
    const table = new AccountTable(create, [
      exporting,
      account("B", {
        imports: [takesStream("A", "foo.>", { prefix: "p" }), takesStream("A", "same.*")],
      }),
    ]);
    const { fabric, router, time: timers } = table;
    const random = { bytes: (length: number) => new Uint8Array(length), below: () => 0 };
    const ignore = (): void => undefined;
    const { interests } = table;
    const wants = { wantFlush: ignore, whenWritable: ignore };
    const forwarder = { fabric, router, timers, random, interests, ...wants };
    const internals = new InternalClients(forwarder, (index, subject) =>
      table.imports.internalShadows(index, subject),
    );
    return { table, internals };
  }

  function indexOf(table: AccountTable, name: string): number {
    const found = table.registry.find(name);
    if (found === null) {
      throw new Error(`no account ${name}`);
    }
    return found.index;
  }

  test("an internal subscriber receives them under the importer's subjects until it unsubscribes", () => {
    const { table, internals } = stage();
    const seen: string[] = [];
    const subscription = internals.of(indexOf(table, "B") as never).subscribe(">", {
      deliver: (message) => seen.push(`${message.subject} ${message.bodyText()}`),
    });
    const publisher = table.client("A");
    publisher.send("PUB foo.a 1", "x", "PUB same.a 1", "y", "PUB other 1", "z");
    expect(seen).toEqual(["p.foo.a x", "same.a y"]);
    subscription[Symbol.dispose]();
    publisher.send("PUB foo.a 1", "x");
    expect(seen).toHaveLength(2);
    expect(table.fabric.hasInterest(indexOf(table, "A") as never, "foo.a")).toBe(false);
  });

  test("the exporting account has interest when an internal subscriber imports", () => {
    const { table, internals } = stage();
    const exporter = indexOf(table, "A") as never;
    const subscription = internals.of(indexOf(table, "B") as never).subscribe("same.a", {
      deliver: () => undefined,
    });
    expect(table.fabric.hasInterest(exporter, "same.a")).toBe(true);
    expect(table.fabric.hasInterest(exporter, "same.b")).toBe(false);
    subscription[Symbol.dispose]();
  });

  test("a reload replaces the shadow subscriptions", () => {
    const { table, internals } = stage();
    const seen: string[] = [];
    internals.of(indexOf(table, "B") as never).subscribe("foo.>", {
      deliver: (message) => seen.push(message.subject),
    });
    const publisher = table.client("A");
    publisher.send("PUB foo.a 1", "x");
    expect(seen).toEqual([]);
    const changed = table.registry.replace(
      table.optionsWith([exporting, account("B", { imports: [takesStream("A", "foo.>")] })]),
    );
    if (!changed.ok) {
      throw new Error("the accounts were refused");
    }
    table.imports.apply(changed.value, table.slots);
    internals.renewShadows(changed.value.withOtherStreamImports);
    publisher.send("PUB foo.a 1", "x");
    expect(seen).toEqual(["foo.a"]);
  });
});
