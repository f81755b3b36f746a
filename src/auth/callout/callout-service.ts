// Performs an auth callout: it sends a signed request to the service in its account and validates
// the signed response, which contains a user JWT issued for this request only. The caller applies
// the permissions in that JWT.

import { utf8Text } from "../../base/bytes.ts";
import { loggable } from "../../base/loggable.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { ConnectionType } from "../../config/options/user-options.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { Fields } from "../../formats/json-fields.ts";
import {
  algorithmOfNkey,
  encodeMlDsaNkey,
  isAlgorithmAllowed,
  mlDsaAlgorithms,
  nkeyIdOf,
} from "../../formats/ml-dsa-nkey.ts";
import { encodePublicNkey, isPostQuantumNkey } from "../../formats/nkey.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Boxes, Crypto, MlDsaAlgorithm } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";
import type { PeerCertificate } from "../../ports/tls-session.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { headerBlock } from "../../protocol/headers.ts";
import { type ServiceResult, unanswered } from "../auth-result.ts";
import {
  decodeJwtOf,
  isMlDsa,
  type Jwt,
  jwtPrefix,
  previewJwt,
  signClaims,
  timeError,
} from "../jwt/jwt.ts";
import { readUserClaims, type UserClaims } from "../jwt/user-claims.ts";
import type { ServerIdentity } from "../server-identity.ts";
import { isLeafnode, isMqtt, type TransportInfo } from "../transport-info.ts";
import { CurveBox } from "./curve-box.ts";
import { XWingBox } from "./x-wing-box.ts";

/** The server details included in a callout request. */
export interface CalloutServer {
  readonly name: string;
  readonly host: string;
  readonly version: string;
  readonly cluster: string;
  readonly tags: readonly string[];
}

export interface CalloutTransport {
  readonly timeoutMillis: number;
  readonly server: CalloutServer;
  /** Resolves to null on a timeout or if there are no responders. */
  request(
    account: string,
    body: Uint8Array,
    headers: Uint8Array,
    waitMillis: number,
  ): Promise<Uint8Array | null>;
}

export interface CalloutRequest {
  /** The account in which the service subscribes. */
  readonly account: string;
  /** The `sub` claim of the request: the ID of the key that signs for the account. */
  readonly issuer: string;
  /** Whether the service expects requests that are signed with ML-DSA. */
  readonly isPostQuantum?: boolean;
  /**
   * Resolves to an account's ML-DSA public keys by ID. Without it, only Ed25519 responses are
   * accepted.
   */
  readonly publicKeysOf?: (account: string) => Promise<ReadonlyMap<string, string> | undefined>;
  /** The service's X25519 or X-Wing key. With "", the request is sent in plaintext. */
  readonly xkey: string;
  readonly request: ConnectOptions;
  readonly client: TransportInfo;
  /** The user name as displayed in monitoring. */
  readonly user: string;
  readonly userName: string;
  readonly userTags: readonly string[];
  /** Shortens the wait for the response. */
  readonly maxWaitMillis?: number | undefined;
}

export interface CalloutResponse {
  /** The authorization response JWT, which wraps the user JWT. */
  readonly token: Jwt;
  readonly isSealed: boolean;
  readonly user: UserClaims;
}

export interface CalloutDeps {
  readonly crypto: Crypto;
  readonly boxes: Boxes;
  readonly random: Random;
  readonly clock: Pick<Clock, "wallMillis">;
  readonly identity: ServerIdentity;
  /** If it is absent or empty, all algorithms are allowed. */
  readonly allowedAlgorithms?: readonly string[];
  readonly transport: () => CalloutTransport | null;
}

/** The server key that signs a request. */
interface RequestSigner extends ServerIdentity {
  /** Both are absent with Ed25519. */
  readonly algorithm?: MlDsaAlgorithm;
  readonly publicKey?: string;
}

const audience = "nats-authorization-request";
const noHeaders: Uint8Array = new Uint8Array(0);

export class CalloutService {
  readonly #deps: CalloutDeps;
  readonly #box: CurveBox;
  readonly #mlDsaSigners: Map<MlDsaAlgorithm, RequestSigner> = new Map();
  #xWingBox: XWingBox | null = null;

  constructor(deps: CalloutDeps) {
    this.#deps = deps;
    this.#box = new CurveBox(deps.boxes, deps.random);
  }

  /** On failure, returns a message for the log. */
  async ask(callout: CalloutRequest): Promise<ServiceResult<CalloutResponse>> {
    const { crypto, random } = this.#deps;
    const transport = this.#deps.transport();
    if (transport === null) {
      return unanswered("Authorization callouts are not available yet");
    }
    // A new user key for each request prevents responses from being replayed.
    const userKey = encodePublicNkey("user", crypto.ed25519PublicKey(random.bytes(32)));
    const signer = this.#signerFor(callout);
    if (isPostQuantumNkey(callout.xkey) && signer.algorithm === undefined) {
      return refused("An X-Wing xkey requires an ML-DSA algorithm in allowed_algorithms");
    }
    const box = this.#boxFor(callout.xkey);
    const plain = utf8Bytes(this.#requestJwt(callout, userKey, signer, transport));
    const isSealed = callout.xkey !== "";
    const body = isSealed ? await box.seal(plain, callout.xkey) : plain;
    if (body === null) {
      return refused("Error encrypting auth request: the xkey of the service is not valid");
    }
    const headers = isSealed ? headerBlock([["Nats-Server-Xkey", box.publicKey]]) : noHeaders;
    const waitMillis = Math.min(transport.timeoutMillis, callout.maxWaitMillis ?? Infinity);
    const reply = await transport.request(callout.account, body, headers, waitMillis);
    return reply === null
      ? unanswered(
          `Authorization callout response not received in time on account "${callout.account}"`,
        )
      : await this.#read(reply, callout, userKey, signer.id);
  }

  /**
   * Returns the server's xkey of the same kind as the service's. The X-Wing key is created on first
   * use.
   */
  #boxFor(xkey: string): CurveBox | XWingBox {
    if (!isPostQuantumNkey(xkey)) {
      return this.#box;
    }
    const { crypto, boxes, random } = this.#deps;
    this.#xWingBox ??= new XWingBox(crypto, boxes.xWing, random);
    return this.#xWingBox;
  }

  #allows(algorithm: string): boolean {
    return isAlgorithmAllowed(this.#deps.allowedAlgorithms ?? [], algorithm);
  }

  /** An ML-DSA key is created on first use, with the issuer's parameter set if that is allowed. */
  #signerFor({ issuer, xkey, isPostQuantum = false }: CalloutRequest): RequestSigner {
    const { crypto, random, identity } = this.#deps;
    const allowed = mlDsaAlgorithms.filter((name) => this.#allows(name));
    const algorithm = allowed.find((name) => name === algorithmOfNkey(issuer)) ?? allowed[0];
    const needsMlDsa = isPostQuantum || isPostQuantumNkey(xkey) || !this.#allows("ed25519-nkey");
    if (algorithm === undefined || !needsMlDsa) {
      return identity;
    }
    return this.#mlDsaSigners.getOrInsertComputed(algorithm, () => {
      const seed = random.bytes(32);
      const key = crypto.mlDsa.publicKey(algorithm, seed);
      const publicKey = encodeMlDsaNkey({ role: "server", algorithm, key });
      return { id: nkeyIdOf(publicKey, crypto.mlDsa), seed, algorithm, publicKey };
    });
  }

  /**
   * Verifies a JWT from the service. An ML-DSA JWT must be signed with a key of the account that it
   * names.
   */
  async #decode(
    kind: "authorization_response" | "user",
    text: string,
    { publicKeysOf }: CalloutRequest,
  ): Promise<Result<Jwt, string>> {
    const { crypto } = this.#deps;
    const jwt = previewJwt(kind, text, crypto);
    if (!jwt.ok) {
      return jwt;
    }
    const { algorithm, issuer, issuerAccount } = jwt.value;
    if (!this.#allows(algorithm)) {
      return refused(`algorithm ${algorithm} is not allowed`);
    }
    if (!isMlDsa(algorithm)) {
      return jwt;
    }
    const keys = await publicKeysOf?.(issuerAccount || issuer);
    return decodeJwtOf(kind, text, crypto, (id) => keys?.get(id));
  }

  #requestJwt(
    callout: CalloutRequest,
    userKey: string,
    signer: RequestSigner,
    transport: CalloutTransport,
  ): string {
    const { client, request, xkey } = callout;
    const { server, timeoutMillis } = transport;
    const nowSeconds = this.#nowSeconds;
    const claims = {
      aud: audience,
      exp: nowSeconds + Math.ceil(timeoutMillis / 1000),
      iat: nowSeconds,
      iss: signer.id,
      sub: callout.issuer,
      nats: {
        server_id: {
          name: server.name,
          host: server.host,
          id: signer.id,
          public_key: signer.publicKey,
          version: server.version,
          cluster: omitEmpty(server.cluster),
          tags: omitEmpty(server.tags),
          xkey: xkey === "" ? undefined : this.#boxFor(xkey).publicKey,
        },
        user_nkey: userKey,
        client_info: {
          host: omitEmpty(client.host),
          id: client.id,
          user: omitEmpty(callout.user),
          name: omitEmpty(request.name),
          tags: omitEmpty(callout.userTags),
          name_tag: omitEmpty(callout.userName),
          kind: isLeafnode(client.connectionType) ? "Leafnode" : "Client",
          type: typeOf(client.connectionType),
          mqtt_id: omitEmpty(client.mqttClient ?? ""),
          nonce: request.signature === "" ? undefined : client.nonce,
        },
        connect_opts: connectOptions(request),
        client_tls: client.tls ? tlsDetails(client.tls, client.certificate) : undefined,
        type: "authorization_request",
        version: 2,
      },
    };
    return signClaims(this.#deps.crypto, signer.seed, claims, signer.algorithm);
  }

  async #read(
    reply: Uint8Array,
    callout: CalloutRequest,
    userKey: string,
    serverId: string,
  ): Promise<Result<CalloutResponse, string>> {
    const { account, xkey } = callout;
    if (reply.length === 0) {
      return refused(`Auth callout violation: "no reason supplied" on account "${account}"`);
    }
    const isSealed = xkey !== "" && !utf8Text(reply.subarray(0, 3)).startsWith(jwtPrefix);
    const plain = isSealed ? await this.#boxFor(xkey).open(reply, xkey) : reply;
    if (plain === null) {
      return refused(`Error decrypting auth callout response on account "${account}"`);
    }
    const response = await this.#decode("authorization_response", utf8Text(plain), callout);
    if (!response.ok) {
      return refused(`Auth callout response not valid: ${response.refusal}`);
    }
    const jwt = response.value;
    const error = responseError(jwt, userKey, serverId) ?? timeError(jwt, this.#nowSeconds);
    if (error !== null) {
      return refused(`Auth callout violation: ${error}`);
    }
    const rejection = jwt.nats["error"];
    if (typeof rejection === "string" && rejection !== "") {
      return refused(`Auth callout service returned an error: ${loggable(rejection)}`);
    }
    const text = jwt.nats["jwt"];
    if (typeof text !== "string" || text === "") {
      return refused("Authorization response had validation errors: Error or Jwt is required");
    }
    const user = this.#readUser(await this.#decode("user", text, callout), userKey);
    return user.ok
      ? accepted({ token: jwt, isSealed, user: user.value })
      : refused(`Error validating user JWT: ${user.refusal}`);
  }

  #readUser(jwt: Result<Jwt, string>, userKey: string): Result<UserClaims, string> {
    if (!jwt.ok) {
      return jwt;
    }
    const error =
      jwt.value.subject === userKey
        ? timeError(jwt.value, this.#nowSeconds)
        : "the JWT is for a different user than expected";
    return error === null ? readUserClaims(jwt.value) : refused(error);
  }

  get #nowSeconds(): number {
    return Math.floor(this.#deps.clock.wallMillis() / 1000);
  }
}

function responseError(
  { subject, audience: server, nats }: Jwt,
  userKey: string,
  serverId: string,
): string | null {
  const fields = new Fields(nats);
  fields.string("error", "");
  if (subject !== userKey) {
    return "auth callout response is not for expected user";
  }
  if (server !== serverId) {
    return "auth callout response is not for server";
  }
  return fields.problem;
}

function connectOptions(request: ConnectOptions): unknown {
  return {
    jwt: omitEmpty(request.jwt),
    nkey: omitEmpty(request.nkey),
    sig: omitEmpty(request.signature),
    auth_token: omitEmpty(request.token),
    user: omitEmpty(request.user),
    pass: omitEmpty(request.password),
    name: omitEmpty(request.name),
    lang: omitEmpty(request.lang),
    version: omitEmpty(request.version),
    protocol: request.protocol,
  };
}

/** An unverified client certificate is sent in `certs`, without a chain. */
function tlsDetails(
  { version, cipher, verifiedChain }: NonNullable<TransportInfo["tls"]>,
  certificate: PeerCertificate | null,
): unknown {
  const chain = verifiedChain().map(pemOf);
  return chain.length === 0
    ? { version, cipher, certs: certificate ? [pemOf(certificate.der)] : undefined }
    : { version, cipher, verified_chains: [chain] };
}

function pemOf(der: Uint8Array): string {
  const lines = der.toBase64().match(/.{1,64}/g) ?? [];
  return ["-----BEGIN CERTIFICATE-----", ...lines, "-----END CERTIFICATE-----", ""].join("\n");
}

/** Leaf nodes have no client type. */
function typeOf(type: ConnectionType): string | undefined {
  if (isLeafnode(type)) {
    return undefined;
  }
  if (type === "WEBSOCKET") {
    return "websocket";
  }
  return isMqtt(type) ? "mqtt" : "nats";
}
