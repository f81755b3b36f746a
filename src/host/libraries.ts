// Loads the libraries and runtime modules that few configurations use (decision 0097).

import { isCompiled } from "./bun-process.ts";

/**
 * An upgrade may replace the files of a package or a clone while a server runs. Such a server
 * therefore loads at startup the code and the libraries that a client's request could need first.
 */
export function preloadUnlessCompiled(loadRequestCode: () => void): void {
  if (!isCompiled()) {
    loadRequestCode();
    loadNacl();
    loadNobleChaCha();
  }
}

export function loadZlib(): typeof import("node:zlib") {
  return require("node:zlib");
}

export function loadNodeTls(): typeof import("node:tls") {
  return require("node:tls");
}

export function loadNodeNet(): typeof import("node:net") {
  return require("node:net");
}

export function loadNacl(): typeof import("tweetnacl") {
  return require("tweetnacl");
}

export function loadNobleChaCha(): typeof import("@noble/ciphers/chacha.js") {
  return require("@noble/ciphers/chacha.js");
}
