// Builds the credentials for connecting to a hub: a signature of its nonce from a credentials file or an nkey, and any user name
// and password from the URL.

import { decoratedValues } from "../../base/decorated-text.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { ServerError } from "../../base/server-error.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import { decodeNkeySeed, encodePublicNkey } from "../../formats/nkey.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { LinkConnect } from "../link-connect.ts";

export interface CredentialDeps {
  readonly crypto: Crypto;
  /** Throws ServerError. */
  readText(path: string): string;
}

export type HubCredentials = Pick<
  LinkConnect,
  "user" | "password" | "token" | "nkey" | "jwt" | "signature"
>;

const encoder: TextEncoder = new TextEncoder();

/** The error message contains no secrets. */
export function hubCredentials(
  remote: LeafnodeRemote,
  to: LinkUrl,
  nonce: string,
  deps: CredentialDeps,
): Result<HubCredentials, string> {
  const login = loginOf(remote, to);
  if (remote.credentialsFile !== null) {
    return byFile(remote.credentialsFile, nonce, deps, login);
  }
  if (remote.nkey === null) {
    return accepted(login);
  }
  const signed = signedBy(remote.nkey, nonce, deps.crypto);
  return signed === null
    ? refused("Remote nkey has malformed seed")
    : accepted({ ...login, nkey: signed.key, signature: signed.signature });
}

/** URLs advertised by the hub have no credentials, so they use those of a configured URL. */
function loginOf({ urls }: LeafnodeRemote, to: LinkUrl): HubCredentials {
  const named = to.user === "" ? urls.find((url) => url.user !== "") : to;
  const { user = "", password = "" } = named ?? {};
  const token = password === "" ? user : "";
  return { user, password, token, nkey: "", jwt: "", signature: "" };
}

function byFile(
  path: string,
  nonce: string,
  { crypto, readText }: CredentialDeps,
  login: HubCredentials,
): Result<HubCredentials, string> {
  let text: string;
  try {
    text = readText(path);
  } catch (failure) {
    if (failure instanceof ServerError) {
      return refused(failure.message);
    }
    throw failure;
  }
  const [jwt, seed] = decoratedValues(text);
  if (jwt === undefined || seed === undefined) {
    return refused("Credentials file malformed");
  }
  const signed = signedBy(seed, nonce, crypto);
  return signed === null
    ? refused("Credentials file has malformed seed")
    : accepted({ ...login, jwt, signature: signed.signature });
}

function signedBy(
  text: string,
  nonce: string,
  crypto: Crypto,
): { readonly key: string; readonly signature: string } | null {
  const decoded = decodeNkeySeed(text);
  if (decoded === null) {
    return null;
  }
  const signature = crypto.signEd25519(decoded.seed, encoder.encode(nonce));
  return {
    key: encodePublicNkey(decoded.role, crypto.ed25519PublicKey(decoded.seed)),
    signature: signature.toBase64({ alphabet: "base64url", omitPadding: true }),
  };
}
