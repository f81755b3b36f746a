// Contains streams written by the Go S2 library in each of its modes, as nats-server sends them on
// its links.

export interface GoStream {
  readonly name: string;
  readonly text: string;
  /** In base64. */
  readonly stream: string;
}

/** Protocol lines like those on a route. */
export const lines: string = Array.from(
  { length: 24 },
  (_, index) => `RMSG A orders.eu.${index % 7} inbox.${index * 37} 12\r\nhello, world\r\n`,
).join("");
/** Repeats of every length. */
export const long: string = `${"ab".repeat(150_000)}tail`;
/** Barely compressible text. */
export const mixed: string = Array.from({ length: 400 }, (_, index) =>
  String.fromCharCode(32 + (((index * index * 31) >> 3) % 90)),
).join("");

/** In "lines, fast" and "mixed, uncompressed", every flush is a separate stream. */
export const goStreams: readonly GoStream[] = [
  {
    name: "lines, fast",
    text: lines,
    stream:
      "/wYAAFMyc1R3TwCNAAA0+rPpkAOwUk1TRyBBIG9yZGVycy5ldS4wIGluYm94LjAgMTINCmhlbGxvLCB3b3JsZA0KQi0AADENAAQzN44uAAAyDQAENzSOLgAAMw0ACDExMY6LAAA0DQAIMTQ4ji8AADURAAQ4NY6NAAA2DQAIMjIyFQAcADANAAgyNTkVABwoMSBpbmJveC4yOTb/BgAAUzJzVHdPAIEAACCc2VuQA7ggMTINCmhlbGxvLCB3b3JsZA0KUk1TRyBBIG9yZGVycy5ldS4yIGluYm94LjMzM44vAAAzEQAENzAVABwANA0ACDQwNxUAHAA1EQAENDSOXgAANhEABDgxji8AADANAAg1MTgVABwAMREABDU1jl4AADIRAAQ5Ml4vAP8GAABTMnNUd08AdwAAg5eyBMQCuEEgb3JkZXJzLmV1LjMgaW5ib3guNjI5IDEyDQpoZWxsbywgd29ybGQNClJNU0cgLi8AADQRAAQ2NhUAHAA1DQAINzAzFQAcADYRAAQ0MI5eAAAwEQAENzeOLwAAMQ0ACDgxNBUAHAAyEQAENTFKXgA=",
  },
  {
    name: "lines, better",
    text: lines,
    stream:
      "/wYAAFMyc1R3TwAAAQD+reW45AiwUk1TRyBBIG9yZGVycy5ldS4wIGluYm94LjAgMTINCmhlbGxvLCB3b3JsZA0KQi0AADENAAQzN44uAAAyDQAENzQVABwAMw0ACDExMY4vAAA0EQAENDgVABwANREABDg1FQAcADYNAAgyMjIVABwxRQgyNTmOLwAxRwgyOTaOLwAxSAgzMzOOLwAxSQQzN5LUATFJBDQwktUBMUkENDSS1gExSQQ0OJLWATFJBDUxktYBMUkENTWS1gExSQQ1OZLWATFJBDYyktYBMUkENjaS1gExSQQ3MJLWATFJBDc0ktYBMUkENzeS1gExSQQ4MZLWATFJBDg1TtYB",
  },
  {
    name: "lines, best",
    text: lines,
    stream:
      "/wYAAFMyc1R3TwDuAAD+reW45AiwUk1TRyBBIG9yZGVycy5ldS4wIGluYm94LjAgMTINCmhlbGxvLCB3b3JsZA0KQi0AADENAAQzN44uAAAyDQAENzQVABwAMw0ACDExMY5dAAA0DQAIMTQ4ji8AADURAAQ4NRUAHAA2DQAIMjIyFQAcMUUIMjU5rkcBCDI5Nq5IAQgzMzOuSQEIMzcwFQAkCDQwNxUAJAg0NDQVACQINDgxFQAkCDUxOBUAJAg1NTUVACQINTkyFQAkCDYyORUAJAg2NjYVACQINzAzFQAkCDc0MBUAJAg3NzcVACQIODE0FQAkBDg1TtYB",
  },
  {
    name: "lines, snappy",
    text: lines,
    stream:
      "/wYAAHNOYVBwWQANAQD+reW45AiwUk1TRyBBIG9yZGVycy5ldS4wIGluYm94LjAgMTINCmhlbGxvLCB3b3JsZA0KQi0AADENLQQzN44uAAAyDS4ENzSOLgAAMw0uCDExMY6LAAA0DYsIMTQ4ji8AADURLwQ4NY6NAAA2DY0IMjIyjo0AADANjQgyNTmOjQAAMQ2NCDI5No6NAAAyDY0IMzMzjo0AADMNjQgzNzCOjQAANA2NBDQwktUBMUkENDSS1gExSQQ0OJLWATFJBDUxktYBMUkENTWS1gExSQQ1OZLWATFJBDYyktYBMUkINjY2ji8AMUkENzCS1gExSQQ3NJLWATFJBDc3ktYBMUkEODGS1gExSQQ4NU7WAQ==",
  },
  {
    name: "long, fast",
    text: long,
    stream: "/wYAAFMyc1R3TwAWAAC5mmf75KcSBGFiEQIdANKTAwx0YWls",
  },
  {
    name: "long, indexed",
    text: long,
    stream:
      "/wYAAFMyc1R3TwAWAAC5mmf75KcSBGFiEQIdANKTAwx0YWlsmRsAAHMyaWR4AMjPJEiAgIABAgAUHwAAAAB4ZGkycw==",
  },
  {
    name: "mixed, uncompressed",
    text: mixed,
    stream:
      "/wYAAFMyc1R3TwGaAADoKwwaICMvQl4mUSlkSzsyMjhHXSJHdVA0eGtlaHEpQmQyY0Eob2ViaHQvS3BBdVZAMCkpMkFZeEZ0UTUib2tuIDJNb0BxUTgoeHcjMkdlMF44dV9SS01WaCZHb0YjY1BGQkdTaClNeFIydWVeXWV0MlB3SyhlUURAQk1fIEFrQiJiUUdGS1luMlYpXUApdW5weC9HaDVlQihu/wYAAFMyc1R3TwGaAADbp2RBY19kbylEaDhrSzQjdXQiMEdlMl87eGRWUVNeby9QIFAvb15TUVZkeDtfMmVHMCJ0dSM0S2s4aEQpb2RfY24oQmU1aEcveHBudSlAXSlWMm5ZS0ZHUWIiQmtBIF9NQkBEUWUoS3dQMnRlXV5ldTJSeE0paFNHQkZQYyNGb0cmaFZNS1JfdTheMGVHMiN3eCg4UXFAb00y/wYAAFMyc1R3TwFoAACc8O/hIG5rbyI1UXRGeFlBMikpMEBWdUFwSy90aGJlbyhBYzJkQilxaGVreDRQdUciXUc4MjI7S2QpUSZeQi8jICMvQl4mUSlkSzsyMjhHXSJHdVA0eGtlaHEpQmQyY0Eob2ViaHQvSw==",
  },
  {
    name: "mixed, best",
    text: mixed,
    stream:
      "/wYAAFMyc1R3TwB0AQAESbcOkAP0ZwEgIy9CXiZRKWRLOzIyOEddIkd1UDR4a2VocSlCZDJjQShvZWJodC9LcEF1VkAwKSkyQVl4RnRRNSJva24gMk1vQHFROCh4dyMyR2UwXjh1X1JLTVZoJkdvRiNjUEZCR1NoKU14UjJ1ZV5dZXQyUHdLKGVRREBCTV8gQWtCImJRR0ZLWW4yVildQCl1bnB4L0doNWVCKG5jX2RvKURoOGtLNCN1dCIwR2UyXzt4ZFZRU15vL1AgUC9vXlNRVmR4O18yZUcwInR1IzRLazhoRClvZF9jbihCZTVoRy94cG51KUBdKVYybllLRkdRYiJCa0EgX01CQERRZShLd1AydGVdXmV1MlJ4TSloU0dCRlBjI0ZvRyZoVk1LUl91OF4wZUcyI3d4KDhRcUBvTTIgbmtvIjVRdEZ4WUEyKSkwQFZ1QXBLL3RoYmVvKEFjMmRCKXFoZWt4NFB1RyJdRzgyMjtLZClRJl5CLyOeaAE=",
  },
  {
    name: "mixed, padded",
    text: mixed,
    stream:
      "/wYAAFMyc1R3TwGUAQAESbcOICMvQl4mUSlkSzsyMjhHXSJHdVA0eGtlaHEpQmQyY0Eob2ViaHQvS3BBdVZAMCkpMkFZeEZ0UTUib2tuIDJNb0BxUTgoeHcjMkdlMF44dV9SS01WaCZHb0YjY1BGQkdTaClNeFIydWVeXWV0MlB3SyhlUURAQk1fIEFrQiJiUUdGS1luMlYpXUApdW5weC9HaDVlQihuY19kbylEaDhrSzQjdXQiMEdlMl87eGRWUVNeby9QIFAvb15TUVZkeDtfMmVHMCJ0dSM0S2s4aEQpb2RfY24oQmU1aEcveHBudSlAXSlWMm5ZS0ZHUWIiQmtBIF9NQkBEUWUoS3dQMnRlXV5ldTJSeE0paFNHQkZQYyNGb0cmaFZNS1JfdTheMGVHMiN3eCg4UXFAb00yIG5rbyI1UXRGeFlBMikpMEBWdUFwSy90aGJlbyhBYzJkQilxaGVreDRQdUciXUc4MjI7S2QpUSZeQi8jICMvQl4mUSlkSzsyMjhHXSJHdVA0eGtlaHEpQmQyY0Eob2ViaHQvS/5aAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
  },
];
