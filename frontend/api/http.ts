// Sends HTTP requests to the server that served this page. Paths are those of the monitoring port,
// without a leading slash.

const root: string = document.documentElement.dataset["root"] ?? "./";
/** A server that is frozen or cut off does not close its connections. */
const timeoutMillis = 5000;
/** Longer than the server waits for the replies to a user's request. */
const postTimeoutMillis = 20_000;

/** The status of a request whose reply did not arrive. */
export const noReply = 0;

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
  return failure instanceof HttpError && failure.status === noReply;
}

/** Whether the same request would fail again. The server logs each denied one as a violation. */
export function isRefused(failure: unknown): boolean {
  return failure instanceof HttpError && (failure.status === 400 || failure.status === 403);
}

async function fetchJson<T>(path: string, init: RequestInit, millis: number): Promise<T> {
  const signal = AbortSignal.timeout(millis);
  const { response, text } = await fetch(root + path, { ...init, signal })
    .then(async (received) => ({ response: received, text: await received.text() }))
    .catch(() => {
      const reason = signal.aborted ? "did not reply in time" : "cannot be reached";
      throw new HttpError(noReply, `the server ${reason}`);
    });
  if (!response.ok) {
    throw errorOf(response.status, text);
  }
  return JSON.parse(text) as T;
}

export function read<T>(path: string, session = ""): Promise<T> {
  const headers = { accept: "application/json", ...sessionHeader(session) };
  return fetchJson(path, { headers }, timeoutMillis);
}

export function post<T>(path: string, body: object, session = ""): Promise<T> {
  const headers = { "content-type": "application/json", ...sessionHeader(session) };
  const init = { method: "POST", headers, body: JSON.stringify(body) };
  return fetchJson(path, init, postTimeoutMillis);
}

function sessionHeader(session: string): Readonly<Record<string, string>> {
  return session === "" ? {} : { "midge-session": session };
}

function errorOf(status: number, text: string): HttpError {
  try {
    const { error = text } = JSON.parse(text) as { readonly error?: unknown };
    return new HttpError(status, String(error));
  } catch {
    // A proxy reports in its own format, often HTML, that the server did not reply.
    return status === 502 || status === 504
      ? new HttpError(noReply, `a proxy cannot reach the server, status ${status}`)
      : new HttpError(status, text.trim());
  }
}
