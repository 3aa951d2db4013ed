/** Manifest schemas for probes and hooks. The defaults match Kubernetes. */
import * as v from "valibot";
import { formatDuration } from "../../format/duration.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Probe, ProbeAction, Probes, Hook } from "../../model/container/probe.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { closedObject } from "../validation/check.ts";
import { parseHttpTarget, parseThreshold } from "../values/container.ts";
import { headerNamePattern, httpPathPattern, parsePortNumber, durationMsMax } from "../values/fields.ts";
import { optionalTrueForm } from "../tables/forms.ts";
import { parseStopTimeout } from "../values/replica.ts";
import { parseDuration } from "../values/quantity.ts";
import {
  choice,
  expected,
  field,
  listOf,
  namedTexts,
  parsedText,
  shortOrLong,
  textOf,
  type Written,
} from "./text-schemas.ts";

const program = v.pipe(
  listOf("a list of strings such as [cat, /tmp/ready]", textOf("text")),
  v.minLength(1, "expected a command, found an empty list"),
);

const port = field(parsedText("a port number", parsePortNumber), {
  type: "port number",
  meaning: "Port to probe, in the replica's network namespace.",
  example: "8080",
});

const durationSchema = v.pipe(
  parsedText("a duration such as 10s", parseDuration),
  v.maxValue(durationMsMax, "longer than a day"),
);
const periodSchema = v.pipe(durationSchema, v.minValue(1, "must be greater than 0"));

type Http = Extract<ProbeAction, { readonly kind: "http" }>;
type Grpc = Extract<ProbeAction, { readonly kind: "grpc" }>;

function parseHttp(text: string): Outcome<Http, string> {
  const target = parseHttpTarget(text);
  if (!target.ok) return target;
  const number = parsePortNumber(target.value.port);
  if (!number.ok) return refused("has a port that is not between 1 and 65535");
  return ok({ kind: "http", port: number.value, path: target.value.path, scheme: "http", headers: {} });
}

const httpSchema = shortOrLong(
  parsedText("PORT[/PATH]", parseHttp),
  v.pipe(
    closedObject({
      port,
      path: v.optional(
        field(v.pipe(textOf("a path"), v.regex(httpPathPattern, "expected a path such as /healthz")), {
          type: "string",
          meaning: "Request path. Must start with a slash.",
          example: "/healthz",
        }),
        "/",
      ),
      scheme: v.optional(
        field(choice(["http", "https"]), {
          type: "http or https",
          meaning: "Scheme of the request. With `https`, the certificate is not verified.",
          example: "https",
        }),
        "http",
      ),
      headers: v.optional(
        field(
          v.pipe(
            namedTexts({ what: "header", pattern: headerNamePattern }),
            v.check(
              (headers) => Object.values(headers).every((value) => !/[\r\n]/.test(value)),
              "a header's value must be one line",
            ),
          ),
          {
            type: "map, or list of NAME=value",
            meaning: "HTTP headers to send with the request.",
            example: "{Host: example.com}",
          },
        ),
        {},
      ),
      followRedirects: field(optionalTrueForm.schema, {
        type: "true or false",
        meaning: "Follows up to 9 redirects to the replica's own address. The last response decides.",
        example: "true",
      }),
    }),
    v.transform((request): Http => ({ kind: "http", ...omitUndefined(request) })),
  ),
);

const grpcSchema = shortOrLong(
  v.pipe(
    parsedText("a port number", parsePortNumber),
    v.transform((port): Grpc => ({ kind: "grpc", port, service: "" })),
  ),
  v.pipe(
    closedObject({
      port,
      service: v.optional(
        field(textOf("text", 1_024), {
          type: "string",
          meaning: "Name of the gRPC service to check. If empty, the whole server is checked.",
          example: "shop.Orders",
        }),
        "",
      ),
    }),
    v.transform(({ port, service }): Grpc => ({ kind: "grpc", port, service })),
  ),
);

const hookActions = {
  exec: v.optional(
    field(program, {
      type: "list of strings",
      meaning: "Command to run inside the container. Exit code 0 means success.",
      example: "[cat, /tmp/ready]",
    }),
  ),
  http: v.optional(
    field(httpSchema, {
      type: "PORT[/PATH], or map",
      meaning: "HTTP GET request to the replica's address. A status from 200 to 399 means success.",
      example: "8080/healthz",
    }),
  ),
};

const probeActions = {
  ...hookActions,
  tcp: v.optional(
    field(parsedText("a port number", parsePortNumber), {
      type: "port number",
      meaning: "TCP port to connect to at the replica's address. An accepted connection means success.",
      example: "5432",
    }),
  ),
  grpc: v.optional(
    field(grpcSchema, {
      type: "port number, or map",
      meaning: "Check that uses the gRPC health checking protocol. The status `SERVING` means success.",
      example: "9000",
    }),
  ),
};

/** Returns the action of a probe or hook. Fails unless exactly one is given. */
function onlyAction<Action extends Hook | ProbeAction>(
  given: readonly (Action | undefined)[],
): Outcome<Action, string> {
  const [action, second] = given.filter((one) => one !== undefined);
  if (action === undefined) return refused("has no action");
  return second === undefined ? ok(action) : refused(`has both ${action.kind} and ${second.kind}`);
}

/** The value of `readiness` that selects the image's HEALTHCHECK. */
const fromImage = "image";

const probeSchema = v.pipe(
  closedObject({
    ...probeActions,
    initialDelay: v.optional(
      field(durationSchema, {
        type: "duration",
        meaning: "Delay between the start of the container and the first check.",
        example: "5s",
      }),
      "0s",
    ),
    period: v.optional(
      field(periodSchema, {
        type: "duration",
        meaning:
          "Interval between checks. For a readiness probe with `exec`, the interval starts when the previous check finishes. A container that is not ready is checked at least every 5s.",
        example: "5s",
      }),
      "10s",
    ),
    timeout: v.optional(
      field(periodSchema, {
        type: "duration",
        meaning:
          "Time after which a check fails. Must not exceed `period`, except in a readiness probe with `exec`.",
        example: "500ms",
      }),
      "1s",
    ),
    successThreshold: v.optional(
      field(parsedText("a whole number", parseThreshold), {
        type: "whole number",
        meaning:
          "Number of consecutive successes after which a failed probe passes again. Must be 1 except for readiness probes.",
        example: "1",
      }),
      "1",
    ),
    failureThreshold: v.optional(
      field(parsedText("a whole number", parseThreshold), {
        type: "whole number",
        meaning: "Number of consecutive failed checks after which the probe fails.",
        example: "5",
      }),
      "3",
    ),
    stopTimeout: v.optional(
      field(parsedText("a duration such as 10s", parseStopTimeout), {
        type: "duration",
        meaning: "Grace period of a container that this startup or liveness probe stops.",
        example: "5s",
        absent: "the replica's",
      }),
    ),
  }),
  v.rawTransform(({ dataset, addIssue, NEVER }): Probe => {
    const { initialDelay, period, timeout, successThreshold, failureThreshold } = dataset.value;
    const { exec, http, tcp, grpc } = dataset.value;
    const action = onlyAction<ProbeAction>([
      exec && { kind: "exec", command: exec },
      http,
      tcp === undefined ? undefined : { kind: "tcp", port: tcp },
      grpc,
    ]);
    if (!action.ok) {
      addIssue({ message: `${action.error}: set exactly one of exec, http, tcp and grpc` });
      return NEVER;
    }
    return {
      action: action.value,
      initialDelayMs: initialDelay,
      periodMs: period,
      timeoutMs: timeout,
      successThreshold,
      failureThreshold,
      ...omitUndefined({ stopTimeoutMs: dataset.value.stopTimeout }),
    };
  }),
);

export const probesSchema = v.pipe(
  closedObject({
    startup: v.optional(
      field(probeSchema, {
        type: "probe",
        meaning:
          "Probe that runs until it first succeeds. The other probes start only after that. If it fails, the container is killed and restarted according to `restart`.",
        example: "{http: 8080/healthz, failureThreshold: 30, period: 1s}",
        absent: "other probes start immediately",
      }),
    ),
    readiness: v.optional(
      field(shortOrLong(v.literal(fromImage, expected("a probe, or image")), probeSchema), {
        type: "probe, or image",
        meaning:
          "Probe that decides whether the replica is ready. While it fails, the replica does not count as running and rolling updates wait. The value `image` uses the image's HEALTHCHECK; if the image has none, a running container is ready.",
        example: "{http: 8080/ready, period: 2s}",
        absent: "ready once running",
      }),
    ),
    liveness: v.optional(
      field(probeSchema, {
        type: "probe",
        meaning:
          "Probe that decides whether the container is healthy. If it fails, the container is killed and restarted according to `restart`.",
        example: "{tcp: 5432}",
        absent: "healthy while running",
      }),
    ),
  }),
  v.transform(({ startup, readiness, liveness }): Probes => ({
    ...omitUndefined({ startup }),
    ...(readiness === undefined ? {} : readiness === fromImage ? { asksImage: true } : { readiness }),
    ...omitUndefined({ liveness }),
  })),
);

export const hookSchema = v.pipe(
  closedObject({
    ...hookActions,
    sleep: v.optional(
      field(durationSchema, {
        type: "duration",
        meaning: "Time to wait. The image needs no `sleep` command.",
        example: "5s",
      }),
    ),
  }),
  v.rawTransform(({ dataset, addIssue, NEVER }): Hook => {
    const { exec, http, sleep } = dataset.value;
    const hook = onlyAction<Hook>([
      exec && { kind: "exec", command: exec },
      http,
      sleep === undefined ? undefined : { kind: "sleep", durationMs: sleep },
    ]);
    if (hook.ok) return hook.value;
    addIssue({ message: `${hook.error}: set exactly one of exec, http and sleep` });
    return NEVER;
  }),
);

export function writtenProbes({ startup, readiness, liveness, asksImage }: Probes): {
  readonly [key: string]: Written | undefined;
} {
  const written = (probe: Probe | undefined) => (probe === undefined ? undefined : writtenProbe(probe));
  return {
    startup: written(startup),
    readiness: asksImage === true ? fromImage : written(readiness),
    liveness: written(liveness),
  };
}

export function writtenProbe(probe: Probe): { readonly [key: string]: Written } {
  return {
    ...writtenAction(probe.action),
    initialDelay: formatDuration(probe.initialDelayMs),
    period: formatDuration(probe.periodMs),
    timeout: formatDuration(probe.timeoutMs),
    successThreshold: `${probe.successThreshold}`,
    failureThreshold: `${probe.failureThreshold}`,
    ...(probe.stopTimeoutMs !== undefined && { stopTimeout: formatDuration(probe.stopTimeoutMs) }),
  };
}

export function writtenAction(action: ProbeAction | Hook): { readonly [key: string]: Written } {
  switch (action.kind) {
    case "exec":
      return { exec: action.command };
    case "http": {
      const { port, path, scheme, headers } = action;
      const redirects = action.followRedirects && { followRedirects: "true" };
      return { http: { port: `${port}`, path, scheme, headers, ...redirects } };
    }
    case "sleep":
      return { sleep: formatDuration(action.durationMs) };
    case "tcp":
      return { tcp: `${action.port}` };
    case "grpc":
      return { grpc: { port: `${action.port}`, service: action.service } };
  }
}
