/**
 * Compatibility for Compose services that 0.1.0 declared as ordinary deployments and later releases declare
 * as jobs. Converting one would run it again, so it becomes a job only when its template changes.
 */
import { hasSecrets } from "../../model/container/secret-file.ts";
import { deploymentsIn } from "../../model/deployment/declaration.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type ContainerTemplate, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Declared } from "../declared.ts";

/** Returns the specs of the files, with each unchanged service of 0.1.0 in its stored form. */
export function specsForFleet(
  client: MusterClient,
  { declarations, composed }: Declared,
): Promise<readonly DeploymentSpec[]> {
  return Promise.all(
    deploymentsIn(declarations).map(async (spec) => {
      const plain = composed?.beforeJobs.find((one) => deploymentName(one) === deploymentName(spec));
      return (plain && (await storedFormOf(client, plain))) ?? spec;
    }),
  );
}

/** Returns the form of `plain` that has the deployment's current template, or undefined if the deployment is a job or differs. */
async function storedFormOf(
  client: MusterClient,
  plain: DeploymentSpec,
): Promise<DeploymentSpec | undefined> {
  const view = await client.inspect(plain).catch((error: unknown) => {
    if (error instanceof ProblemError && error.problem.code === "not-found") return undefined;
    throw error;
  });
  if (view?.status !== "active" || view.spec.job !== undefined) return undefined;
  for (const form of [plain, legacyFormOf(plain, "timeoutMs"), legacyFormOf(plain, "periodMs")]) {
    const { template } = hasSecrets(form.template) ? await client.sealed(form) : form;
    if (templateHashOf(template) === templateHashOf(view.spec.template)) return form;
  }
  return undefined;
}

/**
 * 0.1.0 ignored `mode: host`, and had no health check with a timeout above its interval: it used a written timeout for both
 * durations, and otherwise the interval. `duration` selects one of the two cases.
 */
function legacyFormOf(spec: DeploymentSpec, duration: "timeoutMs" | "periodMs"): DeploymentSpec {
  const containers = spec.template.containers.map((container): ContainerTemplate => {
    const ports = container.ports.map(({ direct: _direct, ...port }) => port);
    const { readiness: probe } = container.probes;
    if (probe === undefined || probe.timeoutMs <= probe.periodMs) return { ...container, ports };
    const readiness = { ...probe, periodMs: probe[duration], timeoutMs: probe[duration] };
    return { ...container, ports, probes: { ...container.probes, readiness } };
  });
  return { ...spec, template: { ...spec.template, containers } };
}
