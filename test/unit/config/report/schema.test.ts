import { describe, expect, test } from "bun:test";
import { configSchema, type Schema } from "../../../../src/config/report/schema.ts";
import { topLevelKeys } from "../../../../src/config/sections/top-level.ts";

const schema: Schema = configSchema();

function at(...path: readonly string[]): Schema {
  let here = schema;
  for (const step of path) {
    const forms = here.anyOf ?? [here];
    const block = forms.map(resolved).find(({ properties }) => properties?.[step] !== undefined);
    here = block?.properties?.[step] ?? {};
  }
  return here;
}

function resolved(one: Schema): Schema {
  const name = one.$ref?.replace("#/$defs/", "");
  return name === undefined ? one : (schema.$defs?.[name] ?? {});
}

describe("the schema of configurations", () => {
  test("has every key of the loader", () => {
    expect(Object.keys(schema.properties ?? {}).toSorted()).toEqual(
      ["include", ...topLevelKeys].toSorted(),
    );
    expect(schema.additionalProperties).toBe(false);
  });

  test("knows which values a key takes", () => {
    expect(at("port")).toEqual({
      description: "a port from 0 to 65535, or -1 for a random free port",
      type: "integer",
    });
    expect(at("debug")).toMatchObject({ type: "boolean" });
    expect(at("write_timeout")).toMatchObject({ enum: ["default", "close", "retry"] });
    expect(at("tls", "min_version")).toMatchObject({ enum: ["1.2", "1.3"] });
    expect(at("ping_interval")).toMatchObject({ type: ["integer", "string"] });
  });

  test("covers nested blocks and lists, and describes identical ones once", () => {
    expect(at("cluster", "tls", "cert_file").description).toBe("a string");
    expect(at("cluster", "tls")).toEqual(at("gateway", "tls"));
    const { items } =
      (at("authorization", "users").anyOf ?? [at("authorization", "users")])[0] ?? {};
    expect(Object.keys(resolved(items ?? {}).properties ?? {})).toContain("permissions");
    const { additionalProperties: account } = resolved((at("accounts").anyOf ?? [])[0] ?? {});
    expect(Object.keys(resolved(account || {}).properties ?? {})).toContain("exports");
  });

  test("says what is not supported", () => {
    expect(at("jetstream", "tpm").description).toBe("is not supported yet");
  });
});
