// Provides the test certificates as server files: a CA, a server and a client certificate signed by
// it, and an unrelated one.

import { authority, client, server, stranger } from "../contract/host/certificates.ts";

export const certificateFiles: Readonly<Record<string, string>> = {
  "ca.pem": authority,
  "server.pem": server.certificate,
  "server.key": server.key,
  "client.pem": client.certificate,
  "client.key": client.key,
  "stranger.pem": stranger.certificate,
  "stranger.key": stranger.key,
};

/** The settings for a `tls` block. */
export const serverFiles = 'cert_file: "server.pem", key_file: "server.key", ca_file: "ca.pem"';
