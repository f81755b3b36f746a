// Builds the OpenAPI description from the routes.

import { type ParameterName, parameters } from "./parameters.ts";
import type { Route } from "./route.ts";
import { pathNamesOf, routes } from "./router.ts";
import { schemaReference, schemas } from "./schemas.ts";

const security = [{ basic: [] }, { bearer: [] }, {}];
const failure = { $ref: "#/components/responses/Failure" };

export function openApiDescription(): object {
  const paths = new Map<string, Record<string, object>>();
  for (const route of routes) {
    paths.getOrInsert(route.path, {})[route.method.toLowerCase()] = operationOf(route);
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Midge HTTP gateway",
      version: "1",
      description:
        "Each caller is an ordinary NATS client. Request headers with the prefix NatsH- become message headers.",
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [{ url: "/v1" }],
    security,
    paths: Object.fromEntries(paths),
    components: {
      schemas,
      responses: { Failure: { description: "The request failed.", content: contentOf(["Error"]) } },
      securitySchemes: {
        basic: { type: "http", scheme: "basic" },
        bearer: { type: "http", scheme: "bearer" },
        query: { type: "apiKey", in: "query", name: "authorization" },
      },
    },
  };
}

function operationOf(route: Route): object {
  const { id, summary, method, query = [], headers = [], body, status = 200, returns } = route;
  const isConditional = method === "GET" && headers.includes("If-None-Match");
  return {
    operationId: id,
    summary,
    ...(returns.includes("events") && { security: [...security, { query: [] }] }),
    parameters: [
      ...pathNamesOf(route).map((name) => parameterOf(name, "path")),
      ...query.map((name) => parameterOf(name, "query")),
      ...headers.map((name) => parameterOf(name, "header")),
    ],
    requestBody: body && { content: contentOf([body]) },
    responses: {
      [status]: {
        description: "Success.",
        ...(returns.length > 0 && { content: contentOf(returns) }),
      },
      ...(isConditional && { 304: { description: "The caller has the current revision." } }),
      "4XX": failure,
      "5XX": failure,
    },
  };
}

function parameterOf(name: ParameterName, place: string): object {
  const { description, form, schema } = parameters[name];
  return {
    name,
    in: place,
    required: place === "path",
    description: `${description} The value must be ${form}.`,
    schema,
  };
}

function contentOf(forms: Route["returns"]): object {
  return Object.fromEntries(
    forms.map((form) => {
      if (form === "bytes" || form === "events") {
        return [form === "bytes" ? "application/octet-stream" : "text/event-stream", {}];
      }
      return ["application/json", { schema: schemaReference(form) }];
    }),
  );
}
