// Sends HTTP requests to the server that served this page. Paths are those of the monitoring port, without a leading slash.

const root: string = document.documentElement.dataset["root"] ?? "./";

export class Refusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Builds a path with a query string. Empty values are omitted. */
export function pathOf(path: string, query: Readonly<Record<string, string | number>>): string {
  const given = Object.entries(query).filter(([, value]) => value !== "");
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return text === "" ? path : `${path}?${text}`;
}

export async function read<T>(path: string): Promise<T> {
  const answer = await fetch(root + path, { headers: { accept: "application/json" } });
  const text = await answer.text();
  // An unhealthy server responds to healthz with an error status, but still with a JSON body.
  if (answer.ok || path.startsWith("healthz")) {
    return JSON.parse(text) as T;
  }
  throw new Refusal(answer.status, errorIn(text));
}

export async function post<T>(path: string, body: object, session = ""): Promise<T> {
  const answer = await fetch(root + path, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      ...(session === "" ? {} : { "midge-session": session }),
    },
    body: JSON.stringify(body),
  });
  const text = await answer.text();
  if (!answer.ok) {
    throw new Refusal(answer.status, errorIn(text));
  }
  return JSON.parse(text) as T;
}

function errorIn(text: string): string {
  try {
    return String((JSON.parse(text) as { readonly error?: unknown }).error ?? text);
  } catch {
    return text.trim();
  }
}
