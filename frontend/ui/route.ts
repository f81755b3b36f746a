// Keeps the dashboard's current location in the URL fragment, so that it can be bookmarked and
// shared.

import { useEffect, useState } from "preact/hooks";

export interface Route {
  /** The fragment as it appears in the URL. */
  readonly hash: string;
  readonly page: string;
  /** The path segments after the page name. */
  readonly names: readonly string[];
  readonly query: URLSearchParams;
}

function routeOf(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\/?/, "").split("?");
  const [page = "", ...names] = path.split("/").map(decoded);
  return { hash, page, names, query: new URLSearchParams(query) };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function linkTo(...names: readonly string[]): string {
  return `#/${names.map(encodeURIComponent).join("/")}`;
}

export function linkToConsumers(account: string, stream: string): string {
  return `${linkTo("stream", account, stream)}?tab=consumers`;
}

const loginPage = "login";
let beforeLogin = "#/";

/** Returns to the page that the user was on before logging in. */
export function leaveLogin(): void {
  location.hash = beforeLogin;
}

export function useRoute(): Route {
  const [route, setRoute] = useState(() => routeOf(location.hash));
  useEffect(() => {
    const onChange = (): void => setRoute(routeOf(location.hash));
    window.addEventListener("hashchange", onChange);
    return () => window.removeEventListener("hashchange", onChange);
  }, []);
  // The login page itself is never the place to return to.
  if (route.page !== loginPage) {
    beforeLogin = route.hash || "#/";
  }
  return route;
}

type QueryChanges = Readonly<Record<string, string | number>>;

/** Returns the route's fragment with other query parameters. "" and 0 remove a parameter. */
export function linkWith(route: Route, changes: QueryChanges): string {
  const query = new URLSearchParams(route.query);
  for (const [name, value] of Object.entries(changes)) {
    if (value === "" || value === 0) {
      query.delete(name);
    } else {
      query.set(name, String(value));
    }
  }
  const text = query.toString();
  return linkTo(route.page, ...route.names) + (text === "" ? "" : `?${text}`);
}

/** Updates the query parameters in the fragment without adding a history entry. */
export function setQuery(route: Route, changes: QueryChanges): void {
  history.replaceState(null, "", linkWith(route, changes));
  window.dispatchEvent(new HashChangeEvent("hashchange"));
}
