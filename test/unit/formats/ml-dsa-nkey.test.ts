import { expect, test } from "bun:test";
import {
  decodeMlDsaId,
  decodeMlDsaNkey,
  decodeMlDsaSeed,
} from "../../../src/formats/ml-dsa-nkey.ts";
import {
  decodeNkeyPayload,
  decodeNkeySeed,
  decodePublicNkey,
  encodeNkeyPayload,
} from "../../../src/formats/nkey.ts";
import { MlDsaKeys } from "../../support/ml-dsa-keys.ts";

// The expected texts are those that the Go library nkeys 0.5.1 derives from the same seed.
test.each([
  [
    "ML-DSA-44",
    "SUPQ2AABAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAE2ZU",
    "UPQ2QUVHJ6Y2V566ETL7FB3VCBR4TUB2UMADTS74LQPOHDDCZNFRXGIIC5KA",
  ],
  [
    "ML-DSA-65",
    "SUPQ3AABAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAE3VY",
    "UPQ3RZMZKW6LLCP3NF7UHDIXBKSJSGYIVL3MJPF7DE3SI7QY62LRGN65DJA5YKGRK3EKSOW7UPZ66MYJG6LDO",
  ],
  [
    "ML-DSA-87",
    "SUPQ5AABAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAF46Q",
    "UPQ5QCGCQ2233DATCGZVCOSWKAFGO7ECXUKUVHZ4SVYAZM6VTL5ROG5G2V2WJM3XCZGZRXAAM3OMSAFIUNGX5Y5OQSSIGRHMHJBCDRXTLH3PN7A",
  ],
] as const)("%s seeds and IDs are encoded as in nats-server", (algorithm, seed, id) => {
  expect(new MlDsaKeys("user", 1, algorithm)).toMatchObject({ seed, id });
});

test("a key, an ID and a seed each decode only as what they are", () => {
  const { key, id, seed } = new MlDsaKeys("user", 1);
  const decoders = [
    decodeMlDsaNkey,
    decodeMlDsaId,
    decodeMlDsaSeed,
    decodePublicNkey,
    decodeNkeySeed,
  ];
  for (const [own, text] of [key, id, seed].entries()) {
    expect(decoders.flatMap((decode, at) => (decode(text) === null ? [] : at))).toEqual([own]);
  }
});

test("a wrong length and nonzero padding are rejected despite a valid checksum", () => {
  const { key, id } = new MlDsaKeys("user", 1);
  const raw = decodeNkeyPayload(key) ?? new Uint8Array();
  expect(decodeMlDsaNkey(encodeNkeyPayload(raw))).not.toBeNull();
  expect(decodeMlDsaNkey(encodeNkeyPayload(raw.subarray(0, -1)))).toBeNull();
  expect(decodeMlDsaNkey(encodeNkeyPayload(Uint8Array.of(...raw, 0)))).toBeNull();
  const padded = `${id.slice(0, -1)}B`;
  expect(decodeNkeyPayload(padded)).toEqual(decodeNkeyPayload(id));
  expect(decodeMlDsaId(padded)).toBeNull();
});
