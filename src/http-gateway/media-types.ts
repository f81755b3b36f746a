// Decides how an object's content type is stored and served.

import { Fields } from "../formats/json-fields.ts";

const maxTypeLength = 256;
/** Has no comma outside quotes, after which a browser would read a second type. */
const typeForm = /^[\w.+-]+\/[\w.+-]+(?: ?; ?[\w-]+=(?:[\w.+=/:-]+|"[ !#-[\]-~]*"))*$/;
/** The types that a browser displays without running anything in them. */
const passiveType =
  /^(?:(?:audio|video)\/[\w.-]+|image\/(?:avif|bmp|gif|jpeg|png|webp)|text\/plain|application\/(?:json|octet-stream))(?:$|[ ;])/i;

/** Drops malformed parameters. Returns null if the text is not a media type. */
export function mediaTypeOf(text: string): string | null {
  const [bare = ""] = text.split(";");
  return (
    [text, bare.trim()].find((one) => one.length <= maxTypeLength && typeForm.test(one)) ?? null
  );
}

/** `headers` is that field of an object's info, in which the official clients store lists. */
export function contentHeaders(headers: unknown): Record<string, string> {
  const stored = Object.entries(new Fields({ headers }).object("headers") ?? {});
  const [value] = stored
    .filter(([name]) => name.toLowerCase() === "content-type")
    .flatMap(([, values]) => values);
  const type = (typeof value === "string" && mediaTypeOf(value)) || "application/octet-stream";
  return {
    "content-type": type,
    ...(!passiveType.test(type) && { "content-disposition": "attachment" }),
  };
}
