// Reads the XML responses of S3 and STS with the runtime's parser.

/** Undefined stands for an element that does not exist. */
export type XmlElement = Bun.XML.Value | undefined;

/** Returns the parent of the root element. It has no children if the text is not well-formed. */
export function parseXml(text: string): XmlElement {
  try {
    return Bun.XML.parse(text.trimStart());
  } catch {
    return undefined;
  }
}

export function xmlChildren(parent: XmlElement, name: string): readonly XmlElement[] {
  return typeof parent === "object" ? [parent[name] ?? []].flat() : [];
}

/** Returns the text of the outermost element with this name, or "" if there is none. */
export function xmlText(within: XmlElement, name: string): string {
  for (let level = [within]; level.length > 0;) {
    const [found] = level.flatMap((parent) => xmlChildren(parent, name));
    if (found !== undefined) {
      return typeof found === "string" ? found : xmlChildren(found, "#text").join("");
    }
    level = level.flatMap((one) => (typeof one === "object" ? Object.values(one).flat() : []));
  }
  return "";
}
