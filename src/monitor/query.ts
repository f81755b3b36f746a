// Parses the query parameters of a monitoring request, with the error messages of Go's strconv
// package.

const trueValues: ReadonlyMap<string, boolean> = new Map([
  ...["1", "t", "T", "true", "TRUE", "True"].map((text) => [text, true] as const),
  ...["0", "f", "F", "false", "FALSE", "False"].map((text) => [text, false] as const),
]);
const signedNumber = /^[+-]?[0-9]+$/;
const plainNumber = /^[0-9]+$/;
const minInt = -(2n ** 63n);
const greatestInt = 2n ** 63n - 1n;
const greatestUint = 2n ** 64n - 1n;

export class Query {
  readonly #parameters: URLSearchParams;
  #refusal: string | null = null;

  constructor(parameters: URLSearchParams) {
    this.#parameters = parameters;
  }

  /** The error for the first invalid parameter; null if all were valid. */
  get refusal(): string | null {
    return this.#refusal;
  }

  /** Returns "" if the parameter is missing. */
  text(name: string): string {
    return this.#parameters.get(name) ?? "";
  }

  flag(name: string): boolean {
    const text = this.text(name);
    const truth = text === "" ? false : trueValues.get(text);
    return truth ?? this.#refuse(name, "boolean", "ParseBool", text, "invalid syntax", false);
  }

  integer(name: string): number {
    const text = this.text(name);
    if (text === "") {
      return 0;
    }
    if (!signedNumber.test(text)) {
      return this.#refuse(name, "int", "Atoi", text, "invalid syntax", 0);
    }
    const value = BigInt(text.replace("+", ""));
    return value < minInt || value > greatestInt
      ? this.#refuse(name, "int", "Atoi", text, "value out of range", 0)
      : Number(value);
  }

  unsigned(name: string): number {
    const text = this.text(name);
    if (text === "") {
      return 0;
    }
    if (!plainNumber.test(text)) {
      return this.#refuse(name, "uint64", "ParseUint", text, "invalid syntax", 0);
    }
    const value = BigInt(text);
    return value > greatestUint
      ? this.#refuse(name, "uint64", "ParseUint", text, "value out of range", 0)
      : Number(value);
  }

  /** Records `text` as the error for an invalid parameter. Only the first error is kept. */
  refuseBecause(text: string): void {
    this.#refusal ??= text;
  }

  #refuse<T>(name: string, kind: string, reader: string, text: string, why: string, instead: T): T {
    this.refuseBecause(
      `Error decoding ${kind} for '${name}': strconv.${reader}: parsing ${JSON.stringify(text)}: ${why}`,
    );
    return instead;
  }
}
