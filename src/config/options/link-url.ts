// Parses and formats the URLs of other servers, as given in the configuration or on the command
// line. A URL may contain a password, so error messages must not include it.

import { trim } from "../../base/trim.ts";
import type { LinkUrl } from "./link-options.ts";

/** Matches scheme://user:password@host:port/path. Every part is optional. */
const urlForm =
  /^(?:([a-z][a-z0-9+.-]*):\/\/)?(?:([^/?#]*)@)?(?:\[([^[\]/?#@]+)\]|([^[\]:/?#@\s]*))(?::([0-9]+))?(?:\/([^?#]*))?(?:[?#].*)?$/i;
const highestPort = 65_535;

/**
 * Returns null if the URL is invalid. An empty host means all interfaces for a listener, and cannot
 * be dialled.
 */
export function parseLinkUrl(text: string, defaultPort: number): LinkUrl | null {
  const parts = urlForm.exec(text.trim());
  if (parts === null) {
    return null;
  }
  const [, scheme = "nats", login = "", address, name, port, path = ""] = parts;
  const separatorAt = login.indexOf(":");
  const user = decoded(separatorAt < 0 ? login : login.slice(0, separatorAt));
  const password = decoded(separatorAt < 0 ? "" : login.slice(separatorAt + 1));
  const number = port ? Number(port) : defaultPort;
  const directory = trim(path, "/");
  return user === null || password === null || number > highestPort
    ? null
    : {
        scheme: scheme.toLowerCase(),
        host: address ?? name ?? "",
        port: number,
        user,
        password,
        ...(directory === "" ? {} : { path: directory }),
      };
}

/**
 * Removes the user and password from every URL in a text that will be shown. A password may contain
 * any character if the URL is malformed, so everything between the scheme and the last "@" of each
 * URL is removed.
 */
export function withoutLogin(text: string): string {
  const [first = "", ...urls] = text.split("://");
  const afterLogin = (part: string): string => part.slice(part.lastIndexOf("@") + 1);
  // Without a scheme, only "user:password@" is a login: "ann@example.com" is a user name.
  const hasLogin = first.slice(0, Math.max(0, first.lastIndexOf("@"))).includes(":");
  return [hasLogin ? afterLogin(first) : first, ...urls.map(afterLogin)].join("://");
}

function decoded(text: string): string | null {
  try {
    return decodeURIComponent(text);
  } catch {
    return null;
  }
}
