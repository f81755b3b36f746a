// Counts API requests, for the monitoring endpoints and the account information reply.

export class ApiCounts {
  /** Requests that got a reply, including errors. */
  total = 0;
  /** Requests that got an error reply. */
  errors = 0;
  /** Requests that were accepted and have no reply yet. */
  inflight = 0;
}
