import { expect, test } from "bun:test";
import { required } from "../../../src/base/assert.ts";
import { CapturingStreams } from "../../../src/mqtt/store/capturing-streams.ts";
import { account, registryOf, stream, takesStream } from "../accounts/account-options.ts";

test("a publish examines only the accounts that import its subject, and sees a changed import at once", () => {
  const tenants = Array.from({ length: 100 }, (_, at) =>
    account(`T${at}`, { imports: [takesStream("A", `t.${at}.>`)] }),
  );
  const accounts = registryOf([account("A", { exports: [stream(">")] }), ...tenants]);
  const examined: string[] = [];
  for (const one of accounts.all) {
    Object.defineProperty(one, "isOpen", { get: () => examined.push(one.name) > 0 });
  }
  const capturing = new CapturingStreams({
    accountNamed: (name) => accounts.find(name),
    accountsRevision: () => accounts.revision,
    streamOn: (owner) => ({ account: owner, name: owner.name, domain: null }),
  });
  const found = (): string[] =>
    capturing.find(required(accounts.find("A"), "no exporter"), "t.7.x").map(({ name }) => name);
  capturing.indexImports(accounts.all);
  expect(found()).toEqual(["A", "T7"]);
  expect(examined).toEqual(["T7"]);

  accounts.put(account("T3", { imports: [takesStream("A", "t.*.x")] }));
  expect(found()).toEqual(["A", "T3", "T7"]);
  capturing.indexImports(accounts.all);
  examined.length = 0;
  expect(found()).toEqual(["A", "T3", "T7"]);
  expect(examined).toEqual(["T3", "T7"]);
});
