// Builds the OpenAPI description from the routes.

import { type ParameterName, parameters, withoutWildcards } from "./parameters.ts";
import { acceptsHead, acceptsQueryLogin, type Route } from "./route.ts";
import { pathNamesOf, routes } from "./router.ts";
import { schemaReference, schemas } from "./schemas.ts";

const security = [{ basic: [] }, { bearer: [] }, {}];
const failure = { $ref: "#/components/responses/Failure" };
const failed = { description: "The request failed." };
const notModified = { description: "The caller has the current revision." };
const serviceFailure = {
  description: "The request failed, or the service replied with an error.",
  content: contentOf(["Error", "bytes"]),
};
const health = {
  operationId: "checkHealth",
  summary: "Check that the gateway accepts requests",
  security: [{}],
  responses: { 200: { description: "Success." }, "4XX": failure, 503: failure },
};

export function openApiDescription(): object {
  const paths = new Map<string, Record<string, object>>();
  for (const route of routes) {
    paths.getOrInsert(route.path, {})[route.method.toLowerCase()] = operationOf(route);
    if (acceptsHead(route)) {
      paths.getOrInsert(route.path, {})["head"] = {
        ...operationOf(route),
        operationId: `${route.id}Head`,
        summary: `${route.summary}, without the body`,
        responses: {
          200: { description: "Success." },
          304: notModified,
          "4XX": failed,
          "5XX": failed,
        },
      };
    }
  }
  paths.set("/healthz", { get: health });
  return {
    openapi: "3.1.0",
    info: {
      title: "Midge HTTP gateway",
      version: "1",
      description:
        "Each caller is an ordinary NATS client. Request headers with the prefix NatsH-, and those of webhooks, become message headers.",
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
        webhook: {
          type: "apiKey",
          in: "query",
          name: "access_token",
          description: "Requires the setting webhook_origins.",
        },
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
    ...(acceptsQueryLogin(route) && { security: [...security, { query: [] }] }),
    ...(route.takesWebhooks && { security: [...security, { webhook: [] }] }),
    parameters: [
      ...pathNamesOf(route).map((name) => parameterOf(route, name, "path")),
      ...query.map((name) => parameterOf(route, name, "query")),
      ...headers.map((name) => parameterOf(route, name, "header")),
    ],
    requestBody: body && { content: contentOf([body]) },
    responses: {
      [status]: {
        description: "Success.",
        ...(returns.length > 0 && { content: contentOf(returns) }),
      },
      ...(isConditional && { 304: notModified }),
      ...(headers.includes("Range") && {
        206: { description: "The requested range.", content: contentOf(["file"]) },
      }),
      "4XX": id === "request" ? serviceFailure : failure,
      "5XX": id === "request" ? serviceFailure : failure,
    },
  };
}

function parameterOf({ method }: Route, name: ParameterName, place: string): object {
  const { description, form, schema } = parameters[name];
  const isLiteral = method !== "GET" && (name === "subject" || name === "reply");
  return {
    name,
    in: place,
    required: place === "path",
    description: `${description} The value must be ${form}.`,
    schema: { ...schema, ...(isLiteral && withoutWildcards) },
  };
}

function contentOf(forms: Route["returns"]): object {
  return Object.fromEntries(
    forms.map((form) => {
      if (form === "file") {
        return ["*/*", {}];
      }
      if (form === "bytes" || form === "events") {
        return [form === "bytes" ? "application/octet-stream" : "text/event-stream", {}];
      }
      return ["application/json", { schema: schemaReference(form) }];
    }),
  );
}
