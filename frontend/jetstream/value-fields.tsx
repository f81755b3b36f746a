// Renders the form fields for a value, which is given as text, in base64, in hex or as a file.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fromBase64 } from "../session/session.ts";
import { Field, FieldError } from "../ui/field.tsx";

/** Throws FieldError if the text is not in the chosen encoding. */
export async function valueIn(form: FormData): Promise<Uint8Array | string> {
  const [encoding, text] = [form.get("encoding"), String(form.get("value"))];
  if (encoding === "file") {
    return new Uint8Array(await (form.get("file") as File).arrayBuffer());
  }
  if (encoding === "text") {
    return text;
  }
  const digits = text.replaceAll(/\s/g, "");
  try {
    if (encoding === "base64") {
      return fromBase64(digits);
    }
    if (digits.length % 2 === 0 && !/[^\da-f]/i.test(digits)) {
      return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
    }
  } catch {
    // Both encodings get the same error.
  }
  throw new FieldError("value", `The value is not valid ${encoding}.`);
}

export function ValueFields(): JSX.Element {
  const [isFile, setFile] = useState(false);
  return (
    <>
      <label>
        Given as
        <select name="encoding" onChange={(event) => setFile(event.currentTarget.value === "file")}>
          {["text", "base64", "hex", "file"].map((encoding) => (
            <option key={encoding}>{encoding}</option>
          ))}
        </select>
      </label>
      <div hidden={isFile}>
        <Field name="value" label="Value">
          {(attributes) => <textarea {...attributes} rows={5} />}
        </Field>
      </div>
      {isFile ? (
        <label>
          File
          <input name="file" type="file" required />
        </label>
      ) : null}
    </>
  );
}
