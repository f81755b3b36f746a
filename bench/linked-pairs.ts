// Defines the configurations of two linked servers, for each kind of link.

/** The configurations of the subscriber's server and of the publisher's, given a link port for each. */
export const links: Readonly<Record<string, (one: number, other: number) => readonly string[]>> = {
  route: (one, other) => [
    `cluster { name: c, listen: "127.0.0.1:${one}" }`,
    `cluster { name: c, listen: "127.0.0.1:${other}", routes: ["nats://127.0.0.1:${one}"] }`,
  ],
  leaf: (one) => [
    `leafnodes { listen: "127.0.0.1:${one}" }`,
    `leafnodes { remotes: [{ url: "nats://127.0.0.1:${one}" }] }`,
  ],
  gateway: (one, other) => [
    `gateway { name: a, listen: "127.0.0.1:${one}" }`,
    `gateway { name: b, listen: "127.0.0.1:${other}", gateways: [{ name: a, url: "nats://127.0.0.1:${one}" }] }`,
  ],
};
