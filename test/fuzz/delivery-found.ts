// Lists the sequences that the fuzzer found, minimized and kept as regression tests.

import type { Step } from "./delivery-step.ts";

export const foundByFuzz: readonly (readonly Step[])[] = [
  // A response is not sent to the route that has taken the slot of the request's route.
  [
    { kind: "open", client: 0, options: {} },
    {
      kind: "link",
      link: 2,
      account: 0,
      of: 1,
      cluster: "",
      headers: false,
      takesOrigin: true,
      act: { does: "say", bytes: "LMSG $HUB ACC0 a c 0 1\r\nx\r\n", cuts: [] },
    },
    {
      kind: "link",
      link: 2,
      account: 0,
      of: 1,
      cluster: "",
      headers: false,
      takesOrigin: true,
      act: { does: "go" },
    },
    {
      kind: "link",
      link: 1,
      account: 0,
      of: 1,
      cluster: "",
      headers: false,
      takesOrigin: true,
      act: { does: "want", subject: "a", queue: "", weight: 1 },
    },
    { kind: "bytes", client: 0, bytes: "PUB c 1\r\nx\r\n", cuts: [] },
  ],
  // A lone carriage return separates the arguments of SUB.
  [
    { kind: "open", client: 4, options: {} },
    { kind: "bytes", client: 4, bytes: "SUB 4\rG\nSUB a 1\r\r\n", cuts: [6, 11] },
  ],
  // A rejected frame causes its slot to be reported, even if only the limit was lowered.
  [
    { kind: "open", client: 2, options: {} },
    { kind: "bytes", client: 2, bytes: "PING\nSUB *.> 5\n", cuts: [] },
    { kind: "limits", stallBytes: 0, maxPending: 0 },
    {
      kind: "publish",
      account: 0,
      client: -1,
      subject: "a.c.c",
      reply: "",
      headers: "",
      body: "hello world, ",
    },
    { kind: "turn" },
  ],
  // An invalid byte follows a payload that arrived in several chunks.
  [
    { kind: "open", client: 3, options: {} },
    { kind: "bytes", client: 3, bytes: "PUB c.c.c 9\r\nhello wo\r\n", cuts: [15] },
  ],
  // A message that arrived in several chunks produces rows, and allocations follow.
  [
    { kind: "open", client: 2, options: {} },
    { kind: "inside", receiver: 2, account: 0, subject: "b.>", queue: "" },
    {
      kind: "bytes",
      client: 2,
      cuts: [24],
      bytes: "PUB b.b 23\nNATS/1.0\r\n\r\nhello world\r\nSUB * 1\nSUB a 5\n",
    },
  ],
  [
    { kind: "open", client: 2, options: {} },
    { kind: "inside", receiver: 5, account: 0, subject: "*", queue: "" },
    {
      kind: "bytes",
      client: 2,
      cuts: [46],
      bytes: "PUB . 2\nhe\r\nCONNECT\r\nPUB c c 12\r\nhello world,\r\n",
    },
  ],
  // A rejected 503 status also causes its slot to be reported.
  [
    { kind: "bytes", client: 1, bytes: "SUB a.> 6\nPING\n", cuts: [] },
    { kind: "limits", stallBytes: 2000, maxPending: 0 },
    { kind: "turn" },
    { kind: "bytes", client: 1, bytes: "PUB b a.b 1\nh\r\n", cuts: [] },
    { kind: "turn" },
  ],
  // The deny list of one subscription does not also apply that of its slot.
  [
    {
      kind: "subscribe",
      client: 2,
      subject: "a",
      queue: "q",
      sid: "2",
      filtersDenied: false,
      alsoDenied: ["b.c"],
    },
    { kind: "open", client: 2, options: {} },
    {
      kind: "subscribe",
      client: 2,
      subject: "a",
      queue: "q",
      sid: "2",
      filtersDenied: false,
      alsoDenied: ["b.c"],
    },
    {
      kind: "permissions",
      client: 2,
      spec: { publishAllow: null, publishDeny: [], subscribeDeny: ["a"], responses: null },
    },
    { kind: "bytes", client: 2, bytes: "PUB a _GR_ 7\r\nhello w\r\n", cuts: [] },
  ],
  // Forwarding to a full receiver stalls only a publisher that checks for it.
  [
    { kind: "bytes", client: 4, bytes: "SUB * 1\n", cuts: [] },
    { kind: "inside", receiver: 1, account: 0, subject: "c", queue: "q" },
    { kind: "limits", stallBytes: 20, maxPending: 1_000_000 },
    {
      kind: "bytes",
      client: 2,
      bytes: "PUB 1 2\nhi\r\nPUB c 40\n".concat("x".repeat(40), "\r\n"),
      cuts: [],
    },
  ],
  // A link's message that matches only local subscribers draws among avoided queue members too.
  [
    { kind: "bytes", client: 4, bytes: "SUB a q 2\n", cuts: [] },
    { kind: "bytes", client: 3, bytes: "SUB * q 1\n", cuts: [] },
    { kind: "avoided", client: 4, isAvoided: true },
    {
      kind: "link",
      link: 0,
      account: 0,
      of: 1,
      cluster: "lc",
      headers: true,
      takesOrigin: false,
      act: {
        does: "arrive",
        subject: "a",
        reply: "",
        queues: ["q"],
        headers: "",
        body: "hi",
        hops: 0,
        isMappedFromHub: false,
      },
    },
  ],
  // Any whitespace may separate the origin, the account and the queue groups of a traced message.
  [
    {
      kind: "link",
      link: 0,
      account: 1,
      of: 1,
      cluster: "",
      headers: true,
      takesOrigin: true,
      act: {
        does: "say",
        bytes: "LMSG other  ACC1 c | q\t r 32 32\r\nNATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n\r\n",
        cuts: [],
      },
    },
  ],
  // The size of a mapped message is formatted again.
  [
    { kind: "mapped", account: 0, patterns: ["map.*", "*.a.*"] },
    {
      kind: "bytes",
      client: 0,
      bytes: "SUB a 2\r\nHPUB a.a.a a.b 12 014\r\nNATS/1.0\r\n\r\nhi\r\n",
      cuts: [],
    },
  ],
];
