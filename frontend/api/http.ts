// Sends HTTP requests to the server that served this page. Paths are those of the monitoring port,
// without a leading slash.

const root: string = document.documentElement.dataset["root"] ?? "./";
/** A server that is frozen or cut off does not close its connections. */
const timeoutMillis = 5000;
/** Longer than the server waits for the replies to a user's request. */
const postTimeoutMillis = 20_000;

export class HttpError extends Error {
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

export function errorMessage(failure: unknown): string {
  return failure instanceof Error ? failure.message : String(failure);
}

/** Whether the server or the browser's connection to it failed, or a reply did not arrive. */
export function isUnanswered(failure: unknown): boolean {
  return failure instanceof HttpError
    ? failure.message.endsWith("the request timed out")
    : failure instanceof TypeError || failure instanceof DOMException;
}

export async function read<T>(path: string, session = ""): Promise<T> {
  const response = await fetch(root + path, {
    headers: { accept: "application/json", ...sessionHeader(session) },
    signal: AbortSignal.timeout(timeoutMillis),
  });
  const text = await response.text();
  if (response.ok) {
    return JSON.parse(text) as T;
  }
  throw new HttpError(response.status, errorOf(text));
}

export async function post<T>(path: string, body: object, session = ""): Promise<T> {
  const response = await fetch(root + path, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      ...sessionHeader(session),
    },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(postTimeoutMillis),
  });
  const text = await response.text();
  if (!response.ok) {
    throw new HttpError(response.status, errorOf(text));
  }
  return JSON.parse(text) as T;
}

function sessionHeader(session: string): Readonly<Record<string, string>> {
  return session === "" ? {} : { "midge-session": session };
}

function errorOf(text: string): string {
  try {
    return String((JSON.parse(text) as { readonly error?: unknown }).error ?? text);
  } catch {
    return text.trim();
  }
}
