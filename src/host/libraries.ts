// Loads the libraries and runtime modules that few configurations use (decision 0097).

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
