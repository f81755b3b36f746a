// Creates operators, accounts and users with their JWTs, signed with nkeys as the NATS tools do.
// They have no limits by default.

import { createHash } from "node:crypto";
import { createAccount, createOperator, createUser, type KeyPair } from "@nats-io/nkeys";

type Claims = Readonly<Record<string, unknown>>;

export interface TokenParts {
  readonly kind: string;
  readonly subject: string;
  /** The claims specific to the kind of JWT. */
  readonly nats?: Claims;
  /** Top-level claims such as exp, nbf and name. */
  readonly more?: Claims;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const unlimited = { subs: -1, data: -1, payload: -1 };

function encoded(value: unknown): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}

export type Signer = Pick<KeyPair, "getPublicKey" | "sign">;

export function signToken(
  signer: Signer,
  { kind, subject, nats = {}, more = {} }: TokenParts,
): string {
  const claims = {
    iat: Math.floor(Date.now() / 1000),
    iss: signer.getPublicKey(),
    sub: subject,
    ...more,
    nats: { ...nats, type: kind, version: 2 },
  };
  const jti = createHash("sha512-256").update(JSON.stringify(claims)).digest("hex");
  const text = `${encoded({ typ: "JWT", alg: "ed25519-nkey" })}.${encoded({ jti, ...claims })}`;
  return `${text}.${Buffer.from(signer.sign(encoder.encode(text))).toString("base64url")}`;
}

export class TestAccount {
  readonly keys: KeyPair = createAccount();
  readonly id: string = this.keys.getPublicKey();
  readonly #operator: KeyPair;
  readonly #name: string;

  constructor(operator: KeyPair, name: string) {
    this.#operator = operator;
    this.#name = name;
  }

  /**
   * Returns the account JWT. `nats.limits` overrides the defaults, which are no limits and no
   * JetStream.
   */
  token(nats: Claims = {}, more: Claims = {}): string {
    const limits = { ...unlimited, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };
    const given = nats["limits"];
    const all = { ...limits, ...(typeof given === "object" ? given : {}) };
    return signToken(this.#operator, {
      kind: "account",
      subject: this.id,
      nats: { ...nats, limits: all },
      more: { name: this.#name, ...more },
    });
  }

  /** The text of a .creds file. */
  credentials(nats: Claims = {}, more: Claims = {}, keys: KeyPair = createUser()): Uint8Array {
    const token = signToken(this.keys, {
      kind: "user",
      subject: keys.getPublicKey(),
      nats: { ...unlimited, ...nats },
      more,
    });
    return credentialsOf(token, keys);
  }
}

export function credentialsOf(token: string, keys: KeyPair): Uint8Array {
  return encoder.encode(
    `-----BEGIN NATS USER JWT-----\n${token}\n------END NATS USER JWT------\n\n` +
      `-----BEGIN USER NKEY SEED-----\n${decoder.decode(keys.getSeed())}\n------END USER NKEY SEED------\n`,
  );
}

export class TestOperator {
  readonly keys: KeyPair = createOperator();
  readonly system: TestAccount = new TestAccount(this.keys, "SYS");
  /** Cached, because a server must see the same operator JWT after a reload. */
  #token = "";

  account(name: string): TestAccount {
    return new TestAccount(this.keys, name);
  }

  token(nats: Claims = {}): string {
    const subject = this.keys.getPublicKey();
    const all = { system_account: this.system.id, ...nats };
    return signToken(this.keys, { kind: "operator", subject, nats: all, more: { name: "O" } });
  }

  /** Returns a configuration that preloads these account JWTs and the system account. */
  config(tokens: Readonly<Record<string, string>>, resolver = "MEMORY"): string {
    const preload = { [this.system.id]: this.system.token(), ...tokens };
    const lines = Object.entries(preload).map(([id, token]) => `  ${id}: ${token}\n`);
    this.#token ||= this.token();
    return `operator: ${this.#token}\nresolver: ${resolver}\nresolver_preload {\n${lines.join("")}}\n`;
  }
}
