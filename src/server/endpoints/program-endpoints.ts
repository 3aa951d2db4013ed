/** Endpoints at which a program reports its own problems and gauges, and the ingress reports traffic. */
import * as v from "valibot";
import { ProblemError } from "../../model/problems/problem.ts";
import { problemLimits, problemTtlMs } from "../../model/problems/reported-problems.ts";
import type { Caller, ProgramReplica } from "../../model/permissions/caller.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { sanitize } from "../../model/sanitize.ts";
import {
  gaugeLimits,
  gaugeNamePattern,
  reservedGaugeLabels,
  type Gauge,
} from "../../model/usage/program-gauge.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { expected } from "../../manifest/schemas/text-schemas.ts";
import { trafficReportSchema } from "../../wire/rpc/traffic.ts";
import { deploymentNameSchema } from "../../wire/schemas/scalars.ts";
import { integerInRange } from "../requests/body-values.ts";
import { body, endpoint, json } from "../http/endpoint.ts";

function line(lengthMax: number) {
  return v.pipe(
    v.string(expected("text")),
    v.maxLength(lengthMax, `longer than ${lengthMax} characters`),
    v.check((text) => toLine(text) !== "", "expected text that is not empty"),
  );
}

/**
 * Replaces control characters instead of rejecting them, because a message often quotes another program's
 * output.
 */
function toLine(text: string): string {
  return sanitize(text).trim();
}

const problemsBody = closedObject({
  problems: v.pipe(
    v.array(
      closedObject({
        id: line(problemLimits.id),
        message: line(problemLimits.message),
        next: v.exactOptional(line(problemLimits.next)),
      }),
      expected("a list of problems"),
    ),
    v.maxLength(problemLimits.count, `more than ${problemLimits.count} problems`),
    v.check(
      (problems) => new Set(problems.map(({ id }) => toLine(id))).size === problems.length,
      "two problems have the same id",
    ),
  ),
  ttlMs: v.exactOptional(integerInRange(problemTtlMs.min, problemTtlMs.max)),
});

const gaugeName = v.pipe(
  v.string(expected("a name")),
  v.regex(gaugeNamePattern, expected("up to 64 lower-case letters, digits and underscores")),
);

const gaugeLabels = v.pipe(
  v.record(
    v.pipe(
      gaugeName,
      v.check((name) => !reservedGaugeLabels.includes(name), "the agent sets this label"),
    ),
    v.pipe(
      line(gaugeLimits.labelValue),
      v.check((text) => text === sanitize(text), "expected one line of text"),
    ),
    expected("a map of labels"),
  ),
  v.maxEntries(gaugeLimits.labels, `more than ${gaugeLimits.labels} labels`),
);

const seriesOf = ({ name, labels = {} }: Gauge): string =>
  JSON.stringify([name, Object.entries(labels).toSorted(([a], [b]) => (a < b ? -1 : 1))]);

const gaugesBody = closedObject({
  gauges: v.pipe(
    v.array(
      closedObject({
        name: gaugeName,
        labels: v.exactOptional(gaugeLabels),
        value: v.pipe(v.number(expected("a number")), v.finite(expected("a finite number"))),
      }),
      expected("a list of gauges"),
    ),
    v.maxLength(gaugeLimits.count, `more than ${gaugeLimits.count} gauges`),
    v.check(
      (gauges) => new Set(gauges.map(seriesOf)).size === gauges.length,
      "two gauges have the same name and labels",
    ),
  ),
});

const trafficBody = closedObject({
  reports: v.array(closedObject({ deployment: deploymentNameSchema, ...trafficReportSchema.entries })),
});

function replicaOf({ name, program }: Caller, what: string): ProgramReplica {
  if (program !== undefined) return program;
  throw new ProblemError({
    code: "invalid-request",
    message: `only a replica can report its ${what}, and the caller is ${name}`,
    next: "send the request to $MUSTER_SOCKET from a replica of a deployment that has the field api",
  });
}

export const programEndpoints = [
  endpoint({
    method: "PUT",
    path: "/v1/self/problems",
    needs: "look",
    summary: "Replace the problems that the calling replica reports about itself",
    takes: body(problemsBody),
    response: json("problemReceipt"),
    handle: ({ api, caller, given: { problems, ttlMs = problemTtlMs.default } }) => {
      const program = replicaOf(caller, "problems");
      const lines = problems.map(({ id, message, next }) => ({
        id: toLine(id),
        message: toLine(message),
        ...(next === undefined ? {} : { next: toLine(next) }),
      }));
      // Sort the problems, so that a different order does not count as a change.
      return api.problems.report(program, {
        problems: lines.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
        ttlMs,
      });
    },
  }),
  endpoint({
    method: "PUT",
    path: "/v1/self/gauges",
    needs: "look",
    summary: "Replace the calling replica's gauges in its agent's metrics",
    takes: body(gaugesBody),
    response: json("gaugeReceipt"),
    handle({ api, caller, given }) {
      api.gauges.report(replicaOf(caller, "gauges"), given.gauges);
      return {};
    },
  }),
  endpoint({
    method: "POST",
    path: "/v1/self/traffic",
    needs: "look",
    summary: "Report the requests that the calling ingress replica has served",
    // The limits have room for about 2,000 deployments with requests on one machine.
    takes: body(trafficBody, { bytesMax: 2 * 1024 * 1024, valuesMax: 100_000 }),
    response: json("gaugeReceipt"),
    handle({ api, caller, given }) {
      // A report can fail a release in any namespace.
      if (caller.program?.deployment !== ingressProgram)
        throw new ProblemError({ code: "forbidden", message: "only the ingress can report traffic" });
      for (const report of given.reports) api.watch.reportTraffic(report);
      return {};
    },
  }),
] as const;
