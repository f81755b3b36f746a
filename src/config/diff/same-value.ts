// Compares plain data (primitives, arrays and records) for deep equality, ignoring the order of
// keys.

type Fields = Readonly<Record<string, unknown>>;

export function sameValue(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) {
    return true;
  }
  if (!hasFields(a) || !hasFields(b) || Array.isArray(a) !== Array.isArray(b)) {
    return false;
  }
  const keys = Object.keys(a);
  return (
    keys.length === Object.keys(b).length &&
    keys.every((key) => Object.hasOwn(b, key) && sameValue(a[key], b[key]))
  );
}

function hasFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}
