import { expect, test } from "bun:test";
import {
  domainText,
  keysOfName,
  keysOfSubject,
  parseName,
  standardText,
  subjectText,
} from "../../../src/formats/distinguished-name.ts";

const subject = ["C=US", "O=Midge\\, Inc", "OU=a", "OU=b", "CN=ann", "DC=example", "DC=com"];

test("a name is written in one order, whatever the order of the certificate", () => {
  expect(standardText(subject)).toBe("CN=ann,OU=a+OU=b,O=Midge\\, Inc,C=US");
  expect(standardText(["CN=ann", "O=Midge"])).toBe("CN=ann,O=Midge");
  expect(domainText(subject)).toBe("DC=example,DC=com");
});

test("attributes without a short name are written as OIDs", () => {
  expect(subjectText(["CN=ann", "emailAddress=a@b"])).toBe(
    "CN=ann,1.2.840.113549.1.9.1=#0c03614062",
  );
  expect(subjectText(["DC=com", "CN=ann"])).toBe("CN=ann,0.9.2342.19200300.100.1.25=#1303636f6d");
});

test("names are compared by their parts", () => {
  const likeness = (text: string): string => {
    const name = parseName(text);
    if (name === null) {
      return "none";
    }
    const [mine, theirs] = [keysOfName(name), keysOfSubject(["CN=ann", "O=Midge"])];
    if (mine.ordered === theirs.ordered) {
      return "same";
    }
    return mine.unordered === theirs.unordered ? "reordered" : "other";
  };
  expect(likeness("O=Midge,CN=ann")).toBe("same");
  expect(likeness("o=Midge, cn=ann")).toBe("same");
  expect(likeness("CN=ann,O=Midge")).toBe("reordered");
  expect(likeness("CN=ann")).toBe("other");
  expect(likeness("CN=Ann,O=Midge")).toBe("other");
  expect(likeness("CN=ann+O=Midge")).toBe("other");
  expect(likeness("ann")).toBe("none");
  expect(likeness("")).toBe("none");
});
