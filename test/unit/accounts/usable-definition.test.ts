import { expect, test } from "bun:test";
import { usableDefinition } from "../../../src/accounts/usable-definition.ts";
import { emptyAccount, type MappingOptions } from "../../../src/config/options/options.ts";
import { SimulatedRandom } from "../../../test/simulation/host/simulated-random.ts";

function mapping(source: string, destination: string): MappingOptions {
  return { source, destinations: [{ destination, weight: 100, cluster: null }] };
}

test("an invalid mapping leaves the one in effect, or else is dropped", () => {
  const warnings: string[] = [];
  const mappings = [mapping("a.*", "x.$2"), mapping("b.*", "y.$2"), mapping("c", "z")];
  const usable = usableDefinition(
    { ...emptyAccount("A"), mappings },
    {
      formerMappings: [mapping("a.*", "x.$1"), mapping("c", "old"), mapping("d", "old")],
      hasSystemAccount: true,
      random: new SimulatedRandom(1),
      warn: (text) => void warnings.push(text),
    },
  );
  expect(usable.mappings).toEqual([mapping("a.*", "x.$1"), mapping("c", "z")]);
  expect(warnings).toEqual([expect.stringMatching(/previous/), expect.stringMatching(/ignored/)]);
});
