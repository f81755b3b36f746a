import { expect, spyOn, test } from "bun:test";
import { createCurve } from "@nats-io/nkeys";
import { CurveBox } from "../../../../src/auth/callout/curve-box.ts";
import { required } from "../../../../src/base/assert.ts";
import { BunBoxes } from "../../../../src/host/crypto/bun-ciphers.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";

test("each service has its own key, which is exchanged once", () => {
  const boxes = new BunBoxes();
  using exchanges = spyOn(boxes, "sharedKey");
  const box = new CurveBox(boxes, new SimulatedRandom(1));
  const [first, second] = [createCurve(), createCurve()];
  const message = Uint8Array.of(1, 2, 3);
  for (const service of [first, second, first, second]) {
    const sealed = required(box.seal(message, service.getPublicKey()), "the sealed message");
    expect(service.open(sealed, box.publicKey)).toEqual(message);
    expect(box.open(service.seal(message, box.publicKey), service.getPublicKey())).toEqual(message);
  }
  expect(box.open(first.seal(message, box.publicKey), second.getPublicKey())).toBeNull();
  expect(box.seal(message, "XINVALID")).toBeNull();
  expect(exchanges).toHaveBeenCalledTimes(2);
});
