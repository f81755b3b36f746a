// Decides how an object's content type and encoding are stored and served.

import { Fields } from "../formats/json-fields.ts";

const maxTypeLength = 256;
/** Has no comma outside quotes, after which a browser would read a second type. */
const typeForm = /^[\w.+-]+\/[\w.+-]+(?: ?; ?[\w-]+=(?:[\w.+=/:-]+|"[ !#-[\]-~]*"))*$/;
const encodingForm = /^[\w-]{1,32}(?: ?, ?[\w-]{1,32}){0,7}$/;
/** The types that a browser displays without running anything in them. */
const passiveType =
  /^(?:(?:audio|video)\/[\w.-]+|image\/(?:avif|bmp|gif|jpeg|png|webp)|text\/plain|application\/(?:json|octet-stream))(?:$|[ ;])/i;

/** Drops malformed parameters. Returns null if the text is not a media type. */
function mediaTypeOf(text: string): string | null {
  const [bare = ""] = text.split(";");
  return (
    [text, bare.trim()].find((one) => one.length <= maxTypeLength && typeForm.test(one)) ?? null
  );
}

/** Selects the headers of an upload that enter the object's info. */
export function headersToStore(request: ReadonlyMap<string, string>): Record<string, string[]> {
  const type = mediaTypeOf(request.get("content-type") ?? "");
  const encoding = request.get("content-encoding") ?? "";
  return {
    ...(type !== null && { "Content-Type": [type] }),
    ...(encodingForm.test(encoding) && { "Content-Encoding": [encoding] }),
  };
}

/** `headers` is that field of an object's info, in which the official clients store lists. */
export function contentHeaders(headers: unknown): Record<string, string> {
  const stored = Object.entries(new Fields({ headers }).object("headers") ?? {});
  const valuesOf = (wanted: string): string[] =>
    stored
      .filter(([name]) => name.toLowerCase() === wanted)
      .flatMap(([, values]) => values)
      .filter((value) => typeof value === "string");
  const encoding = valuesOf("content-encoding").join(", ");
  const type = mediaTypeOf(valuesOf("content-type")[0] ?? "") ?? "application/octet-stream";
  return {
    "content-type": type,
    ...(encodingForm.test(encoding) && { "content-encoding": encoding }),
    ...(!passiveType.test(type) && { "content-disposition": "attachment" }),
  };
}
