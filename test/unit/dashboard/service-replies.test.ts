import { describe, expect, test } from "bun:test";
import { servicesIn, sortedValues } from "../../../frontend/api/service-replies.ts";

function reply(id: string, fields: object = {}): string {
  return JSON.stringify({ name: "orders", id, version: "1.0.0", ...fields });
}

describe("the replies of services", () => {
  test("are merged, with the statistics of all instances added up for each endpoint", () => {
    const get = { name: "get", subject: "orders.get" };
    const { services } = servicesIn([
      reply("b"),
      reply("b", { endpoints: [{ ...get, num_requests: 1, processing_time: 100 }] }),
      reply("a", { description: "Orders", endpoints: [{ ...get, queue_group: "q" }] }),
      reply("a", { endpoints: [{ ...get, num_requests: 3, num_errors: 2, processing_time: 60 }] }),
    ]);
    expect(services).toMatchObject([{ name: "orders", description: "Orders", hasStats: true }]);
    expect(services.flatMap(({ endpoints }) => sortedValues(endpoints))).toMatchObject([
      { ...get, queueGroup: "q", requests: 4, errors: 2, nanos: 160 },
    ]);
    expect(services.flatMap(({ instances }) => sortedValues(instances))).toMatchObject([
      { id: "a", requests: 3 },
      { id: "b", requests: 1 },
    ]);
  });

  test("are counted as malformed if they identify no instance", () => {
    const replies = ["", "null", "[]", "{", '{"name":"orders"}', '{"name":{},"id":1}'];
    expect(servicesIn(replies)).toEqual({ services: [], malformed: replies.length });
  });

  test("lose the statistics that no 64-bit counter can have", () => {
    const endpoints = [
      { name: "get", num_requests: 1e308, num_errors: 1e-9, processing_time: 1e18 },
    ];
    const { services } = servicesIn([reply("a", { endpoints })]);
    expect(services.flatMap((service) => sortedValues(service.endpoints))).toMatchObject([
      { requests: 0, errors: 0, nanos: 1e18 },
    ]);
  });

  test("lose only the fields that have a wrong type", () => {
    const endpoints = [null, 1, { name: "get", subject: [], num_requests: "1", num_errors: -1 }];
    const { services } = servicesIn([
      reply("a", { description: {}, metadata: null, endpoints }),
      reply("b", { endpoints: "none" }),
    ]);
    expect(services).toMatchObject([{ description: "", hasStats: false }]);
    expect(services.flatMap((service) => sortedValues(service.endpoints))).toMatchObject([
      { name: "get", subject: "", requests: 0, errors: 0 },
    ]);
  });
});
