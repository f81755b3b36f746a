// The configuration of the account in which an API script runs. Tier limits exist only in JWTs, so
// it uses operator mode, with a bearer token as `default_sentinel` so that clients need no
// credentials. The keys exist only for this test.

import { fromSeed, type KeyPair } from "@nats-io/nkeys";
import { signToken } from "../../support/tokens.ts";
import type { AccountLimits, Json } from "./api-script.ts";

const keysOf = (seed: string): KeyPair => fromSeed(new TextEncoder().encode(seed));
const operator = keysOf("SOANHC54COVB5GAIA7KTWSWTMWOV2VCAUZAQIAWV6BALIGQL4I4S34CDZE");
const system = keysOf("SAAF7VAKONXHYPVSFTJFDR5PUI6YKXGWLDJ6UC7LOJZF7WP6AC5EFDNADA");
const account = keysOf("SAAILD4RLO3RJ5UINPFZLCHHLQUJKQUFZQ7UISUN423GS7NEHHNJTTTIAA");
const user = keysOf("SUAD2ANSNPOMT3P4X2J3HLATKF5T2P5AXUHSTGPM4RRJPKLRXJU2HLGYXQ");
const unlimited = { subs: -1, data: -1, payload: -1 };
const unlimitedAccount = {
  ...unlimited,
  imports: -1,
  exports: -1,
  wildcards: true,
  conn: -1,
  leaf: -1,
};

/**
 * Gives streams with `replicas` replicas the same usable storage as unreplicated ones would have.
 */
export function accountConfig(limits: AccountLimits, replicas: number): string {
  // Storage limits of a whole account count every replica. Those of a tier count one.
  const storage = limits.storageBytes * (limits.isTiered ? 1 : replicas);
  const tier = {
    mem_storage: storage,
    disk_storage: storage,
    streams: limits.streams,
    consumer: limits.consumers,
    max_ack_pending: limits.maxAckPending,
    mem_max_stream_bytes: limits.maxStreamBytes,
    disk_max_stream_bytes: limits.maxStreamBytes,
    max_bytes_required: limits.isMaxBytesRequired,
  };
  // The other tier is generous, so a server that consults the wrong one gives other replies.
  const generous = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
  const tiers = { R1: generous, R3: generous, [`R${replicas}`]: tier };
  return operatorConfig(limits.isTiered ? { tiered_limits: tiers } : tier);
}

/** `limits` are the JetStream limits of the account's JWT. */
export function operatorConfig(limits: Json): string {
  const own = { ...unlimitedAccount, ...limits };
  return `
operator: ${token(operator, "operator", operator, { system_account: system.getPublicKey() })}
default_sentinel: ${token(account, "user", user, { ...unlimited, bearer_token: true })}
resolver: MEMORY
resolver_preload {
  ${system.getPublicKey()}: ${token(operator, "account", system, { limits: unlimitedAccount })}
  ${account.getPublicKey()}: ${token(operator, "account", account, { limits: own })}
}
`;
}

function token(signer: KeyPair, kind: string, subject: KeyPair, nats: Json): string {
  return signToken(signer, { kind, subject: subject.getPublicKey(), nats, more: { iat: 1 } });
}
